
// The file of `synod check --html`. This text follows that of timeline.js in one module.

const root = document.documentElement;
const picture = JSON.parse(document.getElementById("data").textContent);
const timeline = new Timeline(document.getElementById("timeline"), picture, root.dataset);

function setTheme(isDark) {
  root.dataset.theme = isDark ? "dark" : "light";
  timeline.recolour();
}
const toggleTheme = () => setTheme(root.dataset.theme !== "dark");
const system = matchMedia("(prefers-color-scheme: dark)");
system.addEventListener("change", () => setTheme(system.matches));
document.getElementById("theme").addEventListener("click", toggleTheme);
setTheme(system.matches);

const actions = { ...timeline.moves, ...timeline.letters, t: toggleTheme };
document.addEventListener("keydown", (event) => {
  const action = actions[event.key] ?? actions[event.key.toLowerCase()];
  if (!action || event.defaultPrevented || event.ctrlKey || event.metaKey || event.altKey) return;
  event.preventDefault();
  action();
});
