import { createStore } from "./store";

const STORAGE_KEY = "fermata-theme";
const system = matchMedia("(prefers-color-scheme: dark)");
const systemTheme = () => (system.matches ? "dark" : "light");

export const theme = createStore("");

function apply(name: string) {
  document.documentElement.dataset.theme = name;
  theme.set(name);
}

function restore() {
  try {
    apply(localStorage.getItem(STORAGE_KEY) ?? systemTheme());
  } catch {
    apply(systemTheme());
  }
}

export function toggleTheme() {
  apply(theme.get() === "dark" ? "light" : "dark");
  try {
    if (theme.get() === systemTheme()) localStorage.removeItem(STORAGE_KEY);
    else localStorage.setItem(STORAGE_KEY, theme.get());
  } catch {
    // Without storage, the choice lasts until the next reload.
  }
}

system.addEventListener("change", restore);
restore();
