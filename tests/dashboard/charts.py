"""Even on a phone, charts have a time axis and no stray dots."""

import re

from .tab import Tab
from .user import PHONE, User

# A canvas keeps no text and no shapes, so this notes what each one has drawn since it was cleared.
RECORDER = """{
  const { clearRect, fillText } = CanvasRenderingContext2D.prototype;
  Object.assign(CanvasRenderingContext2D.prototype, {
    clearRect(...area) { this.canvas.texts = []; clearRect.apply(this, area); },
    fillText(text, ...place) { this.canvas.texts.push(text); fillText.call(this, text, ...place); },
  });
  const { arc } = Path2D.prototype;
  Path2D.prototype.arc = function (...circle) { window.hasDots = true; arc.apply(this, circle); };
}"""
LABELS = "document.querySelector('[aria-label=\"Spread time\"] canvas')?.texts ?? []"


def test(user: User) -> None:
    a = user.agent("a")
    b = user.agent("b", join=a)
    tab = Tab(user.browser, f"http://{a.http}")
    tab.call("Page.addScriptToEvaluateOnNewDocument", source=RECORDER)
    tab.resize(PHONE)
    tab.open("/#/members")
    tab.until("a has samples", lambda: len(a.ask("GET", "/v1/tidings/history")["at_ms"]) > 1)
    b.put("/v1/kv/rare", "write")
    tab.open("/#/")

    labels = tab.until("the spread is drawn", lambda: tab.ask(LABELS))
    times = {label for label in labels if re.fullmatch(r"\d\d:\d\d:\d\d", label)}
    tab.require(len(times) == 3, f"the axes have the labels {labels}")
    tab.require(not tab.ask("window.hasDots"), "a chart has stray dots")
    user.look(tab, "charts")
    tab.finish()
