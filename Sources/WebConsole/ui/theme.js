// The choice of the theme. Not a module, so that it applies before the page is first drawn.
{
  const root = document.documentElement;
  const system = matchMedia("(prefers-color-scheme: dark)");
  const isDark = () => (root.dataset.theme ? root.dataset.theme === "dark" : system.matches);
  if (localStorage.getItem("theme")) root.dataset.theme = localStorage.getItem("theme");

  addEventListener("DOMContentLoaded", () => {
    const button = document.getElementById("theme");
    const update = () => button.setAttribute("aria-pressed", isDark());
    update();
    system.addEventListener("change", update);
    button.addEventListener("click", () => {
      root.dataset.theme = isDark() ? "light" : "dark";
      // Choosing the system's theme returns to following the system.
      if (isDark() === system.matches) {
        delete root.dataset.theme;
        localStorage.removeItem("theme");
      } else {
        localStorage.setItem("theme", root.dataset.theme);
      }
      update();
    });
  });
}
