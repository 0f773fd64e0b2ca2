"""A Celery application on the server at CACHE_URL.

    mail.py DELAY ADDRESS...    queues a task for each address, to run after DELAY seconds

Until the key `hurry` exists, a worker takes its time with 100 tasks and then waits.
"""

import os
import sys
import time

from celery import Celery
from redis import Redis

URL = os.environ["CACHE_URL"]
app = Celery("mail", broker=URL)
server = Redis.from_url(URL)


@app.task(name="send_mail")
def send_mail(address: str) -> None:
    server.sadd("sent:celery", address)
    while not server.exists("hurry"):
        time.sleep(0.3)
        if server.scard("sent:celery") < 100:
            return


if __name__ == "__main__":
    for recipient in sys.argv[2:]:
        send_mail.apply_async([recipient], countdown=int(sys.argv[1]) or None)
