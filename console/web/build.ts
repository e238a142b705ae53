// Builds the console into ../dist, or into the directory given as the argument. The output depends only on the sources
// and the lock file, which lets make verify compare it with the committed files.
import { cpSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { buildSync } from "esbuild";
import manifest from "./package.json" with { type: "json" };

const out = process.argv[2] ?? "../dist";
rmSync(out, { recursive: true, force: true });
cpSync("static", out, { recursive: true });
buildSync({
  entryPoints: { app: "src/main.tsx" },
  outdir: `${out}/assets`,
  bundle: true,
  minify: true,
  lineLimit: 500,
  target: ["chrome123", "firefox124", "safari17.5"],
  legalComments: "none",
  banner: { js: "/* Generated from console/web. DO NOT EDIT. See licenses.txt for the bundled libraries. */" },
});

const licenses = Object.entries(manifest.dependencies).map(
  ([name, version]) => `${name} ${version}\n\n${readFileSync(`node_modules/${name}/LICENSE`, "utf8").trim()}\n`,
);
writeFileSync(`${out}/assets/licenses.txt`, licenses.join("\n\n"));
