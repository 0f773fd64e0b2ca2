"""Takes the manual's screenshots. IMAGES=docs/images keeps them, in that folder of the repository.

The cluster holds the documents below and those of the repository.
"""

import io
import itertools
import math
import os
import time
from urllib.parse import quote

import pytest

from harness import ROOT, Connection, repeating, wait_until

from . import expect

pytestmark = [pytest.mark.browser, pytest.mark.debian("fonts-inter", "fonts-jetbrains-mono")]
EXISTING = {
    "shop/config/payments.json": """{
  "endpoint": "payments.internal:8443",
  "timeout_ms": 800,
  "retries": 2
}""",
    "shop/notes/agent-triage.md": """# Failed checkouts since the release
Most of them timed out while the payment service restarted.
Next: check whether a retry can charge a card twice.""",
    "shop/runbooks/payments.md": """## Checkout cannot reach the payment service
If the connection is refused, check that a replica is ready.
Orders wait in the queue for ten minutes.""",
}
NEW = {
    "shop/logs/checkout/48213": """INFO  order=48213 items=3 total=74.90
WARN  order=48213 payment timed out after 800 ms, attempt 1 of 3
INFO  order=48213 paid""",
    "shop/logs/checkout/48220": """INFO  order=48220 items=1 total=12.50
ERROR order=48220 connection refused by payments.internal:8443
INFO  order=48220 queued for another attempt""",
}


def screen(height, theme):
    viewport = {"width": 1200, "height": height}
    return {"viewport": viewport, "device_scale_factor": 2, "color_scheme": theme}


def save(page, name):
    """Returns the size of the file."""
    from PIL import Image
    path = ROOT / os.environ.get("IMAGES", os.getcwd()) / f"console-{name}.png"
    image = Image.open(io.BytesIO(page.screenshot(animations="disabled"))).convert("RGB")
    image.quantize(256, Image.Quantize.MAXCOVERAGE, dither=Image.Dither.NONE).save(
        path, optimize=True)
    return path.stat().st_size


def send_load(node, turn):
    """Reads, writes and searches at rates that vary slowly."""
    now = time.monotonic()
    writes, reads = int(60 + 25 * math.sin(now / 3)), int(150 + 50 * math.sin(now / 5))
    with Connection(node.resp) as connection:
        connection.pipeline(
            [("SET", f"sessions/{(turn * 100 + n) % 5000}", "active") for n in range(writes)]
            + [("GET", f"sessions/{n}") for n in range(reads)])
    if turn % 4 == 0:
        node.request("GET", "/v1/grep?pattern=tombstone&prefix=docs/&limit=10")


def test_each_screenshot_is_smaller_than_200_kb(new_cluster, console):
    cluster = new_cluster("--max-memory", "1g")
    nodes = cluster.start(3)
    nodes[0].require("load", "Sources", "docs", cwd=ROOT)
    for key, text in EXISTING.items():
        nodes[0].request("PUT", f"/v1/keys/{key}", text)
    query = "?q=" + quote("timed? ?out|refused") + "&prefix=shop/&follow=true"
    page = console(nodes[0], query, **screen(915, "light"))
    expect(page.locator(".results .hit")).to_have_count(len(EXISTING))
    for key, text in NEW.items():
        nodes[1].request("PUT", f"/v1/keys/{key}", text)
        expect(page.locator(".live")).to_contain_text(key)
    assert save(page, "search") < 200_000

    nodes[0].require("config", "set", "rebalance-bandwidth", "110k")
    nodes[0].request("POST", "/v1/jobs", """{"action": "expire", "ttl_ms": 86400000,
        "pattern": "Rejected", "prefix": "docs/", "id": "old-designs"}""")
    turns = zip(itertools.cycle(nodes), itertools.count())
    with repeating(lambda: send_load(*next(turns)), pause=0.1):
        cluster.add(1)
        page = console(nodes[0], "?view=cluster", **screen(1050, "dark"))
        curve = page.locator(".curve").first
        wait_until("the charts are full", lambda: curve.get_attribute("d").count("L") > 11)
        assert save(page, "cluster") < 200_000
