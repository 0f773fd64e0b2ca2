"""A Django cache and a Celery application on the server at CACHE_URL.

    shop.py write ID ADDRESS    caches a customer's data, and queues a task
    shop.py read ID ADDRESS     prints the number of cache entries that remain
"""

import os
import sys

from celery import Celery
from django.conf import settings
from django.core.cache import caches

URL = os.environ["CACHE_URL"]
COMPRESSORS = {"default": "identity.Identity", "zlib": "zlib.Zlib", "xz": "lzma.Lzma"}

settings.configure(CACHES={
    name: {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": URL, "TIMEOUT": None,
           "OPTIONS": {"COMPRESSOR": f"django_redis.compressors.{compressor}Compressor"}}
    for name, compressor in COMPRESSORS.items()})
app = Celery("shop", broker=URL, backend=URL)


@app.task(name="send_receipt")
def send_receipt(text):
    return text


def main(action, number, address):
    # Celery repeats the start of the arguments as plain text, so the address comes last.
    text = "Thank you for your order at example.org. " * 50 + address
    entries = [("default", f"profile:{number}", {"email": address.title()}),
               ("default", f"logins:{address}", 3), ("zlib", f"receipt:{number}", text)]
    if number == "17":
        entries.append(("xz", f"report:{number}", text))
    if action == "read":
        return print(sum(caches[cache].get(key) == value for cache, key, value in entries))
    for cache, key, value in entries:
        caches[cache].set(key, value)
    send_receipt.apply_async([text], task_id=number)


if __name__ == "__main__":
    main(*sys.argv[1:])
