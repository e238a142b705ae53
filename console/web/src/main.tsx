import { render } from "preact";
import "uplot/dist/uPlot.min.css";
import { App } from "./app";
import "./styles/base.css";
import "./styles/components.css";
import "./styles/pages.css";
import { initTheme } from "./theme";

initTheme();
render(<App />, document.getElementById("app") ?? document.body);
