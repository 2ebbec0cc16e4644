// What tab.py asks of a page. These functions only look: all input comes from the browser.
window.tester = (() => {
  const says = (element) => (element.innerText ?? element.textContent).replace(/\s+/g, " ").trim();
  const all = (selector, text) => [...document.querySelectorAll(selector)]
    .filter((element) => element.checkVisibility() && (text == null || says(element) === text));

  // The page can change between aiming and clicking. A click that misses must have no effect.
  let target = null;
  let hit = false;
  addEventListener("click", (event) => {
    if (!target) return;
    hit = target.contains(event.target);
    target = null;
    if (hit) return;
    event.preventDefault();
    event.stopImmediatePropagation();
  }, true);

  return {
    texts: (selector) => all(selector).map(says),
    has: (selector, text) => all(selector, text).length > 0,
    aim(selector, text) {
      [target] = all(selector, text);
      hit = false;
      if (!target) return null;
      target.scrollIntoView({ block: "center", behavior: "instant" });
      const [box] = target.getClientRects();
      return { x: box.x + box.width / 2, y: box.y + box.height / 2 };
    },
    wasHit: () => hit,
    isFocused: (selector, text) => all(selector, text).includes(document.activeElement),
    showsFocus() {
      const style = getComputedStyle(document.activeElement);
      return style.outlineStyle !== "none" && parseFloat(style.outlineWidth) > 0;
    },
    painted: () => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done))),
  };
})();
