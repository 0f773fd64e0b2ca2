"""A client of the Service that writes and deletes keys, and remembers what was acknowledged."""

import itertools
import random
import threading
import time

import redis


class Load:
    def __init__(self, stateful_set, password):
        self.set, self.password = stateful_set, password
        # The value of each key; None after a delete. A key is absent while its value is uncertain.
        self.expected = {}
        # The error replies so far. A connection that closes is not counted.
        self.errors = []
        self.acknowledged, self.lock = 0, threading.Lock()
        threading.Thread(target=self.write, daemon=True).start()

    def connect(self):
        pod = random.choice(self.set.endpoints())
        return redis.Redis(
            pod.address, pod.container.port("redis"), username="app", password=self.password,
            ssl=True, ssl_ca_certs="certs/ca.pem", ssl_check_hostname=False, socket_timeout=15,
            socket_connect_timeout=2, retry=None, decode_responses=True)

    def write(self):
        client = None
        for number in itertools.count():
            time.sleep(0.01)
            # A third of the operations replace or delete an earlier key.
            key = f"key{random.randint(0, number) if number % 3 == 0 else number}"
            value = None if number % 6 == 0 else f"value{number}"
            try:
                if client is None or number % 200 == 0:
                    client = self.connect()
                with self.lock:
                    self.apply(client, key, value)
            except (redis.ConnectionError, redis.TimeoutError, IndexError):
                client = None
            except redis.RedisError as error:
                self.errors.append(str(error))

    def apply(self, client, key, value):
        self.expected.pop(key, None)
        if value is None:
            client.delete(key)
        else:
            client.set(key, value)
        self.expected[key] = value
        self.acknowledged += 1

    def wrong_keys(self):
        """Reads all keys at QUORUM, and returns those that differ from the acknowledged value."""
        with self.lock:
            client, keys, values = self.connect(), list(self.expected), []
            for start in range(0, len(keys), 500):
                values += client.mget(keys[start:start + 500])
            return [key for key, value in zip(keys, values) if value != self.expected[key]]
