#!/usr/bin/env python3
"""Writes the screenshots of the web console into docs/images. Run it with `make screenshots`.

The cluster holds the repository's sources and documents, serves a light load and admits a node.
GREPVINE_BINARY is the binary (default .build/release/grepvine).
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

SCREEN = {"viewport": {"width": 1200, "height": 800}, "device_scale_factor": 2}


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
        query = "?q=" + quote(r"read repairs?|hinted handoff") + "&prefix=Sources/Engine/"
        with console(browser, nodes[0], query, **SCREEN) as page:
            expect(page.locator("mark").first).to_be_visible()
            save(page, "search")

        nodes[0].tool("config", "set", "rebalance-bandwidth", "160k")
        nodes[0].request("POST", "/v1/jobs", """{"action": "expire", "ttl_ms": 86400000,
            "pattern": "superseded", "prefix": "docs/", "id": "old-decisions"}""")
        seed = ["--seeds", f"127.0.0.1:{nodes[0].rpc}", "--gossip-preset", "local"]
        fourth, stop = Node("n4", free_ports(3), [*seed, "--max-memory", "1g"]), threading.Event()
        load = threading.Thread(target=send_load, args=(nodes, stop))
        load.start()
        try:
            fourth.start()
            screen = {**SCREEN, "viewport": {"width": 1200, "height": 960}, "color_scheme": "dark"}
            with console(browser, nodes[0], "?view=cluster", **screen) as page:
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
