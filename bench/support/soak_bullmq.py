"""A BullMQ producer or worker of the soak test, with the environment of soak_applications.py.

    soak_bullmq.py produce RATE    prints `added N` for each acknowledged job
    soak_bullmq.py work            prints `ran N` for each job that it runs
"""

import asyncio
import itertools
import os
import sys

import bullmq
from redis import RedisError

OPTIONS = {"connection": {
    "host": os.environ["CACHE_HOST"], "port": 7379, "password": os.environ["CACHE_TOKEN"],
    "ssl": True, "ssl_ca_certs": os.environ["CACHE_CA"]}}


async def produce(rate):
    queue = bullmq.Queue("orders", OPTIONS)
    for number in itertools.count():
        options = {"jobId": f"order-{number}", "removeOnComplete": 100, "attempts": 3}
        # One job in five waits in the set of delayed jobs, where it must survive the next fault.
        options["delay"] = 0 if number % 5 else 30_000
        try:
            await queue.add("order", {"number": number}, options)
            print("added", number, flush=True)
        except RedisError as error:
            print("failed", number, repr(error), flush=True)
        await asyncio.sleep(1 / float(rate))


async def work():
    async def process(job, _):
        await asyncio.sleep(0.05)
        print("ran", job.data["number"], flush=True)

    worker = bullmq.Worker("orders", process, OPTIONS | {"concurrency": 4, "maxStalledCount": 10})
    worker.on("error", lambda error, *_: print("error", repr(error), flush=True))
    await asyncio.Event().wait()


asyncio.run({"produce": produce, "work": work}[sys.argv[1]](*sys.argv[2:]))
