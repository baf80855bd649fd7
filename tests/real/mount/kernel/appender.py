"""Appends numbered records to MOUNT/log until the file `stop` exists. Any error ends it.

A record is one line that repeats "NAME NUMBER SIZE ". The size of the local file NAME.acknowledged is the number of
records that `fsync` or `close` has confirmed. It rests while the file NAME.rest exists.
"""

import os
import random
import sys
import time

mount, name, seed = sys.argv[1:]
random.seed(name + seed)
path = f"{mount}/log"
flags = os.O_WRONLY | os.O_APPEND
log = os.open(path, flags | os.O_CREAT)
number = 0
while not os.path.exists("stop"):
    for _ in range(random.choice([1, 1, 2, 5])):
        size = random.randint(40, random.choice([100] * 8 + [5000] * 6 + [128 << 10]))
        if number % 40 == 3:
            size = 128 << 10
        header = f"{name} {number} {size} ".encode()
        assert os.write(log, (header * (size // len(header) + 1))[: size - 1] + b"\n") == size
        number += 1
        time.sleep(random.random() * 0.3)
    if random.random() < 0.5:
        os.fsync(log)
    else:
        os.close(log)
        log = os.open(path, flags)
    os.truncate(f"{name}.acknowledged", number)
    while os.path.exists(f"{name}.rest"):
        time.sleep(0.1)
os.close(log)
