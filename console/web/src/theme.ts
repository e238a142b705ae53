import { useEffect, useState } from "preact/hooks";

export type Theme = "light" | "dark";

const storageKey = "streamhouse-theme";
const changed = "theme-changed";
const systemDark = matchMedia("(prefers-color-scheme: dark)");

const systemTheme = (): Theme => (systemDark.matches ? "dark" : "light");

/** storage returns undefined if the browser blocks it. */
function storage(): Storage | undefined {
  try {
    return localStorage;
  } catch {
    return undefined;
  }
}

function apply(theme: Theme): void {
  document.documentElement.dataset.theme = theme;
  dispatchEvent(new Event(changed));
}

function applyStored(): void {
  const stored = storage()?.getItem(storageKey);
  apply(stored === "light" || stored === "dark" ? stored : systemTheme());
}

/** initTheme applies the viewer's choice, and otherwise follows the system. */
export function initTheme(): void {
  applyStored();
  systemDark.addEventListener("change", applyStored);
}

/** setTheme remembers a choice that differs from the system's theme. */
export function setTheme(theme: Theme): void {
  if (theme === systemTheme()) storage()?.removeItem(storageKey);
  else storage()?.setItem(storageKey, theme);
  apply(theme);
}

const currentTheme = (): Theme => (document.documentElement.dataset.theme === "dark" ? "dark" : "light");

export function useTheme(): Theme {
  const [theme, set] = useState(currentTheme);
  useEffect(() => {
    const update = (): void => set(currentTheme());
    addEventListener(changed, update);
    return () => removeEventListener(changed, update);
  }, []);
  return theme;
}
