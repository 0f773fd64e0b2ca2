"""Library calls that become one large block or one long script, with default client settings.

Each function prepares the data, and returns the call. The call checks its own effect.

    bulk_calls.py NAME PORT
"""

import asyncio
import functools
import sys

import bullmq
import django
import redis
import rq
from django.conf import settings

from harness import HOST


def add_bulk(port, count):
    """BullMQ adds jobs in a MULTI block that has one script for each of them."""
    async def add():
        queue = bullmq.Queue("bulk", {"connection": {"host": HOST, "port": port}})
        before = await queue.getJobCountByTypes("waiting")
        jobs = await queue.addBulk([{"name": "mail", "data": {"to": n}} for n in range(count)])
        assert len({job.id for job in jobs}) == count
        assert await queue.getJobCountByTypes("waiting") == before + count
        await queue.close()

    return lambda: asyncio.run(add())


def empty_queue(port, count, **client_options):
    """RQ pops and deletes all jobs in one script, which does not declare their keys."""
    client = redis.Redis(HOST, port, **client_options)
    queue = rq.Queue("backlog", connection=client)
    template = client.hgetall(queue.enqueue(abs, -1).key)
    ids = [f"{number:036}" for number in range(count - 1)]
    keys = [rq.job.Job.key_for(id) for id in ids]
    for start in range(0, len(ids), 1000):
        pipeline = client.pipeline(transaction=False)
        for key in keys[start:start + 1000]:
            pipeline.hset(key, mapping=template)
        pipeline.rpush(queue.key, *ids[start:start + 1000]).execute()

    def empty():
        assert queue.empty() == count
        assert (len(queue), client.exists(*keys[::97])) == (0, 0)

    return empty


@functools.cache
def cached_model():
    settings.configure(
        INSTALLED_APPS=["django.contrib.contenttypes", "cacheops"], CACHEOPS_REDIS={},
        DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
        CACHEOPS={"contenttypes.*": {"ops": "all", "timeout": 3600}})
    django.setup()
    from django.contrib.contenttypes.models import ContentType
    from django.db import connection
    with connection.schema_editor() as editor:
        editor.create_model(ContentType)
    return ContentType


def save_with_dependents(port, count):
    """django-cacheops deletes all cached queries that depend on a row in one script."""
    model = cached_model()
    from cacheops.redis import redis_client
    redis_client.connection_pool.disconnect()
    redis_client.connection_pool = redis.ConnectionPool(host=HOST, port=port)
    row = model.objects.create(app_label="old", model=f"row {model.objects.nocache().count()}")
    assert model.objects.get(id=row.id).app_label == "old"
    dependents = f"conj:{model._meta.db_table}:id={row.id}"
    assert redis_client.scard(dependents) == 1
    keys = [f"q:{number:032}" for number in range(count - 1)]
    for start in range(0, len(keys), 1000):
        pipeline = redis_client.pipeline(transaction=False)
        for key in keys[start:start + 1000]:
            pipeline.set(key, "x" * 100, ex=3600)
        pipeline.sadd(dependents, *keys[start:start + 1000]).execute()

    def save():
        row.app_label = "new"
        row.save()
        assert redis_client.exists(*keys[::97]) == 0
        assert model.objects.get(id=row.id).app_label == "new"

    return save


CALLS = {
    "BullMQ addBulk": (add_bulk, 5000),
    "RQ Queue.empty": (empty_queue, 50_000),
    "cacheops save": (save_with_dependents, 80_000),
}

if __name__ == "__main__":
    prepare, size = CALLS[sys.argv[1]]
    prepare(int(sys.argv[2]), size)()
