"""A client of the soak test whose large, incompressible values keep the cache full."""

import random

from harness import ReplyError

from .soak_clients import Client

RATE, SIZES = 200, range(16_000, 112_000)
# The shares of the steps that write a new value to a full cache, and that read an earlier one.
NEW_SHARE, READ_SHARE = 0.02, 0.05


class Attachments(Client):
    """Writes at the full rate while `has_room()`, and else slowly.

    Each value is read so rarely that it has one copy. It must be the last revision, or be absent.
    """

    def __init__(self, name, cluster, has_room):
        super().__init__(cluster, RATE)
        self.prefix, self.has_room = f"attachment:{name}:", has_room
        # For each attachment, its last acknowledged revision. After a failed write it is None, and
        # the attachment is not used again, because that write may be applied at any time.
        self.revisions = []

    def value(self, number, revision):
        generator = random.Random(f"{self.prefix}{number}/{revision}")
        return generator.randbytes(generator.choice(SIZES))

    def step(self):
        choice = self.random.random()
        if choice < READ_SHARE and self.revisions:
            # Recent attachments are read more often, and the oldest ones have been evicted.
            self.check(int(len(self.revisions) * self.random.random() ** 0.5))
        elif choice < READ_SHARE + NEW_SHARE or self.has_room():
            self.revisions.append(None)
            self.write(len(self.revisions) - 1, 1)

    def write(self, number, revision):
        reply = self.send(("SET", f"{self.prefix}{number}", self.value(number, revision)))
        self.revisions[number] = None if isinstance(reply, ReplyError) else revision

    def check(self, number):
        if (revision := self.revisions[number]) is None:
            return
        if isinstance(reply := self.send(("GET", f"{self.prefix}{number}")), ReplyError):
            return
        if reply not in (None, self.value(number, revision)):
            self.violate(f"{self.prefix}{number} is stale or damaged, and not revision {revision}")
        self.counts["attachment correct" if reply else "attachment evicted"] += 1
        if self.random.random() < 0.1:
            self.write(number, revision + 1)
