"""The Django site of the soak test, which caches pickled objects. See soak_applications.py."""

import dataclasses
import json
import os
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from django.conf import settings
from django.core.cache import cache
from redis import RedisError

OUTPUT, OUTPUT_LOCK = open(sys.stdout.fileno(), "wb"), threading.Lock()

settings.configure(CACHES={"default": {
    "BACKEND": "django.core.cache.backends.redis.RedisCache", "TIMEOUT": 3600,
    "LOCATION": f"rediss://:{os.environ['CACHE_TOKEN']}@{os.environ['CACHE_HOST']}:7379",
    "OPTIONS": {
        "ssl_ca_certs": os.environ["CACHE_CA"], "socket_timeout": 5, "socket_connect_timeout": 1}}})


@dataclasses.dataclass
class Page:
    revision: int
    email: str
    rows: list


def answer(number, key, document=None):
    start, outcome, text = time.monotonic(), "ok", ""
    try:
        if document:
            cache.set(key, Page(**json.loads(document)))
        elif page := cache.get(key):
            text = json.dumps(vars(page), ensure_ascii=False, separators=(",", ":"))
    except RedisError as error:
        outcome, text = "error", f"{type(error).__name__}: {error}"
    reply = f"{number}\t{time.monotonic() - start}\t{outcome}\t{text}\n".encode()
    with OUTPUT_LOCK:
        OUTPUT.write(reply)
        OUTPUT.flush()


# A view writes directly after its miss, so a write must not wait behind the reads of later views.
with ThreadPoolExecutor(32) as readers, ThreadPoolExecutor(32) as writers:
    for line in sys.stdin.buffer:
        fields = line.decode().rstrip("\n").split("\t")
        (writers if len(fields) > 2 else readers).submit(answer, *fields)
