#!/usr/bin/env python3
"""Writes the screenshots of the web console into docs/images. Run it with `make screenshots`.

The cluster holds the documents below and those of the repository. It serves a light load and
admits a node. GREPVINE_BINARY is the binary (default .build/release/grepvine).
"""

import io
import math
import os
import threading
import time
from urllib.parse import quote

import redis
from PIL import Image
from playwright.sync_api import expect

from support import ROOT, Cluster, Node, check, finish, free_ports, run_checks, wait_until
from support.browser import chromium, console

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
    path = f"{ROOT}/docs/images/console-{name}.png"
    image = Image.open(io.BytesIO(page.screenshot(animations="disabled"))).convert("RGB")
    image.quantize(256, Image.Quantize.MAXCOVERAGE, dither=Image.Dither.NONE).save(
        path, optimize=True)
    check(os.path.getsize(path) < 200_000, f"{name}: less than 200 KB", os.path.getsize(path))


def send_load(nodes, stop):
    """Reads, writes and searches at rates that vary slowly."""
    clients = [redis.Redis(port=node.resp) for node in nodes]
    turn = 0
    while not stop.wait(0.1):
        turn, now = turn + 1, time.monotonic()
        with clients[turn % len(clients)].pipeline(transaction=False) as pipeline:
            for n in range(int(60 + 25 * math.sin(now / 3))):
                pipeline.set(f"sessions/{(turn * 100 + n) % 5000}", "active")
            for n in range(int(150 + 50 * math.sin(now / 5))):
                pipeline.get(f"sessions/{n}")
            pipeline.execute()
        if turn % 4 == 0:
            nodes[0].request("GET", "/v1/grep?pattern=tombstone&prefix=docs/&limit=10")


def main():
    with chromium() as browser, Cluster("--max-memory", "1g") as nodes:
        code, output = nodes[0].tool("load", "Sources", "docs", cwd=ROOT)
        check(code == 0, "the sources are loaded", output)
        for key, text in EXISTING.items():
            nodes[0].request("PUT", f"/v1/keys/{key}", text)
        query = "?q=" + quote("timed? ?out|refused") + "&prefix=shop/&follow=true"
        with console(browser, nodes[0], query, **screen(915, "light")) as page:
            expect(page.locator(".results .hit")).to_have_count(len(EXISTING))
            for key, text in NEW.items():
                nodes[1].request("PUT", f"/v1/keys/{key}", text)
                expect(page.locator(".live")).to_contain_text(key)
            save(page, "search")

        nodes[0].tool("config", "set", "rebalance-bandwidth", "110k")
        nodes[0].request("POST", "/v1/jobs", """{"action": "expire", "ttl_ms": 86400000,
            "pattern": "superseded", "prefix": "docs/", "id": "old-decisions"}""")
        seed = ["--seeds", f"127.0.0.1:{nodes[0].rpc}", "--gossip-preset", "local"]
        fourth, stop = Node("n4", free_ports(3), [*seed, "--max-memory", "1g"]), threading.Event()
        load = threading.Thread(target=send_load, args=(nodes, stop))
        load.start()
        try:
            fourth.start()
            with console(browser, nodes[0], "?view=cluster", **screen(1050, "dark")) as page:
                curve = page.locator(".curve").first
                wait_until("the charts are full", lambda: curve.get_attribute("d").count("L") > 11)
                save(page, "cluster")
        finally:
            stop.set()
            load.join()
            fourth.kill()


os.makedirs(f"{ROOT}/docs/images", exist_ok=True)
run_checks("screenshots", main)
finish()
