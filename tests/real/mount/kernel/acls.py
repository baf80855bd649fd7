"""Applies random calls of several users to a local directory and to mounts, and compares all results.

Usage: acls.py SEED STEPS FRESH MOUNT...
Each step uses one of the MOUNTs. FRESH is a mount that caches nothing, and is only compared at the end.
"""

import errno
import os
import random
import stat
import struct
import sys
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass

ACCESS = "system.posix_acl_access"
DEFAULT = "system.posix_acl_default"
NO_ID = 0xFFFFFFFF
OWNER, USER, OWNING_GROUP, GROUP, MASK, OTHERS = (1 << bit for bit in range(6))

Call = Callable[[str], object]


@dataclass(frozen=True)
class User:
    uid: int
    gid: int
    groups: tuple[int, ...] = ()


ROOT = User(0, 0)
USERS = [User(1001, 2001), User(1002, 2002, (2001,)), User(1003, 2003, (2001, 2002)), User(1004, 2004)]
UIDS = [user.uid for user in USERS]
GIDS = [user.gid for user in USERS]
DIRECTORIES = [".", "d", "e", "d/d"]
FILES = [f"{directory}/{name}" for directory in DIRECTORIES for name in "fg"]


def attempt(user: User, call: Call, root: str) -> object:
    os.setgroups(user.groups)
    os.setegid(user.gid)
    os.seteuid(user.uid)
    try:
        return call(root)
    except OSError as error:
        return errno.errorcode[error.errno or 0]
    finally:
        os.seteuid(0)
        os.setegid(0)
        os.setgroups([])


def random_acl(draw: random.Random) -> bytes:
    def rights() -> int:
        return draw.choice([7, 7, 5, draw.randrange(8)])

    users = [(USER, rights(), uid) for uid in UIDS if draw.random() < 0.3]
    groups = [(GROUP, rights(), gid) for gid in GIDS if draw.random() < 0.2]
    mask = [(MASK, rights(), NO_ID)] if users or groups or draw.random() < 0.3 else []
    entries = [(OWNER, rights(), NO_ID), *users, (OWNING_GROUP, rights(), NO_ID), *groups, *mask]
    entries.append((OTHERS, rights(), NO_ID))
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHI", *entry) for entry in entries)


def write(path: str, flags: int, mode: int, later_acl: bytes | None = None) -> None:
    descriptor = os.open(path, os.O_WRONLY | flags, mode)
    try:
        os.write(descriptor, b"x")
        if later_acl is not None:
            os.setxattr(descriptor, ACCESS, later_acl)
            os.fchmod(descriptor, mode)
    finally:
        os.close(descriptor)


def read(path: str) -> bytes:
    with open(path, "rb") as file:
        return file.read()


def random_step(draw: random.Random, local: str) -> tuple[str, str, Call]:
    """The name of a call, the path that it changes, and the call. Most paths exist in `local`."""

    def choose(paths: list[str]) -> str:
        return draw.choice([path for path in paths if os.path.exists(f"{local}/{path}")] + [draw.choice(paths)])

    file = choose(FILES)
    directory = choose(DIRECTORIES)
    entry = draw.choice([file, directory])
    other = f"{directory}/{draw.choice('fg')}"
    new_directory = draw.choice(DIRECTORIES[1:])
    mode = draw.choice([0o777, 0o666, 0o750, draw.randrange(0o1000)])
    directory_mode = mode | 0o111 | draw.choice([0, stat.S_ISGID, stat.S_ISGID, stat.S_ISVTX])
    acl = random_acl(draw)
    uid = draw.choice([-1, 0, *UIDS])
    gid = draw.choice([-1, 0, *GIDS])
    steps: list[tuple[str, str, Call]] = [
        ("create", other, lambda root: write(f"{root}/{other}", os.O_CREAT | os.O_EXCL, mode)),
        ("append", other, lambda root: write(f"{root}/{other}", os.O_CREAT | os.O_APPEND, mode)),
        ("overwrite", file, lambda root: write(f"{root}/{file}", os.O_CREAT | os.O_TRUNC, mode)),
        ("change open file", other, lambda root: write(f"{root}/{other}", os.O_CREAT, mode, acl)),
        ("read", file, lambda root: read(f"{root}/{file}")),
        ("list", directory, lambda root: sorted(os.listdir(f"{root}/{directory}"))),
        ("mkdir", new_directory, lambda root: os.mkdir(f"{root}/{new_directory}", directory_mode)),
        ("rmdir", "d/d", lambda root: os.rmdir(f"{root}/d/d")),
        ("unlink", file, lambda root: os.unlink(f"{root}/{file}")),
        ("rename", other, lambda root: os.rename(f"{root}/{file}", f"{root}/{other}")),
        ("link", other, lambda root: os.link(f"{root}/{file}", f"{root}/{other}")),
        ("chmod", file, lambda root: os.chmod(f"{root}/{file}", mode)),
        ("chmod directory", directory, lambda root: os.chmod(f"{root}/{directory}", directory_mode)),
        ("chown", entry, lambda root: os.chown(f"{root}/{entry}", uid, gid)),
        ("set ACL", entry, lambda root: os.setxattr(f"{root}/{entry}", ACCESS, acl)),
        ("set default ACL", entry, lambda root: os.setxattr(f"{root}/{entry}", DEFAULT, acl)),
        ("remove ACL", entry, lambda root: os.removexattr(f"{root}/{entry}", ACCESS)),
        ("remove default ACL", directory, lambda root: os.removexattr(f"{root}/{directory}", DEFAULT)),
    ]
    return draw.choice(steps)


def describe(path: str) -> object:
    found = os.stat(path)
    acls = {name: os.getxattr(path, name).hex() for name in os.listxattr(path) if name in (ACCESS, DEFAULT)}
    return oct(found.st_mode), found.st_uid, found.st_gid, acls


def rights_at(path: str) -> list[bool]:
    return [os.access(path, wanted, effective_ids=True) for wanted in (os.R_OK, os.W_OK, os.X_OK, os.R_OK | os.W_OK)]


def compare(context: str, user: User, call: Call, local: str, mounted: str) -> object:
    expected = attempt(user, call, local)
    found = attempt(user, call, mounted)
    assert found == expected, f"{context}, as {user} in {mounted}: {found}, but locally {expected}"
    return expected


def compare_entry(context: str, path: str, user: User, local: str, mounted: str) -> None:
    compare(f"{context}: rights at {path}", user, lambda root: rights_at(f"{root}/{path}"), local, mounted)
    compare(f"{context}: attributes of {path}", ROOT, lambda root: describe(f"{root}/{path}"), local, mounted)


def main() -> None:
    seed = int(sys.argv[1])
    steps = int(sys.argv[2])
    name = f"tree-{seed}"
    fresh, *mounts = (f"{mount}/{name}" for mount in sys.argv[3:])
    os.umask(0)
    for root in (name, mounts[0]):
        os.mkdir(root, 0o777)
    draw = random.Random(seed)
    outcomes: Counter[str] = Counter()
    for number in range(steps):
        operation, path, call = random_step(draw, name)
        context = f"seed {seed}, step {number}, {operation} {path}"
        owner = os.stat(f"{name}/{path}").st_uid if os.path.exists(f"{name}/{path}") else 0
        user = draw.choice([ROOT, draw.choice(USERS), *(user for user in USERS if user.uid == owner)])
        os.umask(draw.choice([0, 0o002, 0o022, 0o077]))
        outcome = compare(context, user, call, name, draw.choice(mounts))
        outcomes[outcome if isinstance(outcome, str) else "ok"] += 1
        compare_entry(context, path, draw.choice(USERS), name, draw.choice(mounts))
    for path in DIRECTORIES + FILES:
        for user in USERS:
            for mounted in (*mounts, fresh):
                compare_entry(f"seed {seed}, at the end", path, user, name, mounted)
    assert outcomes["ok"] > steps / 5 and outcomes["EACCES"] > 0 and outcomes["EPERM"] > 0, outcomes
    print(seed, dict(outcomes))


if __name__ == "__main__":
    main()
