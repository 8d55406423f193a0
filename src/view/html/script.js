"use strict";
(() => {
  const objects = [...document.querySelectorAll("details.object")];
  const tools = document.querySelector(".tools");
  if (!tools || objects.length < 2) return;
  tools.hidden = false;
  const filter = document.getElementById("filter");
  const shown = document.getElementById("shown");
  filter.addEventListener("input", () => {
    const wanted = filter.value.toLowerCase();
    let count = 0;
    for (const object of objects) {
      const match = object.textContent.toLowerCase().includes(wanted);
      object.hidden = !match;
      count += match;
    }
    shown.textContent = wanted ? `${count} of ${objects.length} objects` : "";
  });
  const fold = document.getElementById("fold");
  fold.addEventListener("click", () => {
    const open = fold.textContent !== "Collapse all";
    for (const object of objects) object.open = open;
    fold.textContent = open ? "Collapse all" : "Expand all";
  });
  window.addEventListener("beforeprint", () => { for (const object of objects) object.open = true; });
})();
