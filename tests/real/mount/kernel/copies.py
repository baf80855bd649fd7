"""Passes a random tree through every copy and restore, and checks that no Unix user gains or loses a right.

Usage: copies.py SEED PART MOUNT
MOUNT shows the bucket /admin, and caches nothing. PART is one of the keys of PARTS.
"""

import os
import random
import shutil
import stat
import struct
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass, replace

from acls import ACCESS, DEFAULT, GIDS, UIDS, USERS, attempt, random_acl, rights_at

DIRECTORIES = [".", "d", "d/d", "empty"]
FILES = ["f", "d/f", "d/g", "d/d/f"]
HARD_LINK = "d/d/linked"
SYMBOLIC_LINK = "d/pointer"
DEEPEST = "d/d/f"
NOTE = "user.Note"
SET_IDS = stat.S_ISUID | stat.S_ISGID
UMASK = 0o022

SEED = int(sys.argv[1])
MOUNT = sys.argv[3]
# The first difference of each route.
FAILURES: dict[str, str] = {}


@dataclass(frozen=True)
class Access:
    mode: int
    uid: int
    gid: int
    acl: bytes | None
    default_acl: bytes | None


@dataclass(frozen=True)
class Entry:
    access: Access
    note: bytes | None
    inode: int
    content: bytes | None


Tree = dict[str, Entry]


def dbfs(*arguments: str) -> None:
    subprocess.run(["dbfs", "--yes", "--quiet", *arguments], check=True, stdout=subprocess.DEVNULL)


def mounted(name: str) -> str:
    return f"{MOUNT}/{SEED}-{name}"


def remote(name: str, bucket: str = "admin") -> str:
    return f"/{bucket}/{SEED}-{name}"


def local(name: str) -> str:
    return f"local-{SEED}-{name}"


def build(root: str, variant: str, has_links: bool = True) -> Tree:
    """All trees have the same names. The seed and `variant` decide everything else."""
    draw = random.Random(f"{SEED} {variant}")
    for directory in DIRECTORIES:
        os.mkdir(os.path.normpath(f"{root}/{directory}"))
    for file in FILES:
        with open(f"{root}/{file}", "w") as stream:
            stream.write(f"{variant} {file}")
    if has_links:
        os.link(f"{root}/d/f", f"{root}/{HARD_LINK}")
        os.symlink("g", f"{root}/{SYMBOLIC_LINK}")
    for name in DIRECTORIES + FILES:
        path = f"{root}/{name}"
        os.chown(path, draw.choice(UIDS), draw.choice(GIDS))
        if name in DIRECTORIES:
            os.chmod(path, draw.choice([0o700, 0o750, 0o755, 0o775]) | draw.choice([0, stat.S_ISGID]))
        else:
            os.chmod(path, draw.choice([0o600, 0o640, 0o644, 0o666, 0o755]) | draw.choice([0, 0, stat.S_ISUID]))
        if draw.random() < 0.4:
            os.setxattr(path, ACCESS, random_acl(draw))
        if name in DIRECTORIES and draw.random() < 0.4:
            os.setxattr(path, DEFAULT, random_acl(draw))
        # Not every local file system has such attributes.
        if root.startswith(f"{MOUNT}/"):
            os.setxattr(path, NOTE, variant.encode())
    return read_tree(root)


def read_entry(path: str) -> Entry:
    found = os.stat(path)
    attributes = {name: os.getxattr(path, name) for name in os.listxattr(path)}
    access = Access(found.st_mode, found.st_uid, found.st_gid, attributes.get(ACCESS), attributes.get(DEFAULT))
    content = None
    if stat.S_ISREG(found.st_mode):
        with open(path, "rb") as file:
            content = file.read()
    return Entry(access, attributes.get(NOTE), found.st_ino, content)


def read_tree(root: str) -> Tree:
    names = [*DIRECTORIES, *FILES, HARD_LINK]
    return {name: read_entry(f"{root}/{name}") for name in names if os.path.exists(f"{root}/{name}")}


def expect(route: str, name: str, found: object, expected: object) -> None:
    if found != expected:
        FAILURES.setdefault(route, f"seed {SEED}, {route}, {name}:\n  found    {found}\n  expected {expected}")


def expect_same(route: str, root: str, source: Tree, names: list[str] | None = None) -> None:
    """The entries are those of `source`. Equal owners, modes and ACLs give every user equal rights."""
    found = read_tree(root)
    expect(route, "names", sorted(found), sorted(names or source))
    for name, entry in found.items():
        expect(route, name, replace(entry, inode=0), replace(source[name], inode=0))
    if names is None:
        expect(route, SYMBOLIC_LINK, os.readlink(f"{root}/{SYMBOLIC_LINK}"), "g")


def expect_linked(route: str, root: str) -> None:
    expect(route, HARD_LINK, os.stat(f"{root}/{HARD_LINK}").st_ino, os.stat(f"{root}/d/f").st_ino)


def without_running(access: Access) -> Access:
    """New content may clear the bits that would run it as another user, and an upload carries the executable bit."""
    acl = access.acl
    if acl is not None:
        entries = struct.iter_unpack("<HHI", acl[4:])
        acl = b"".join(struct.pack("<HHI", tag, rights & ~os.X_OK, number) for tag, rights, number in entries)
    return replace(access, mode=access.mode & ~SET_IDS & ~0o111, acl=acl)


def expect_kept(route: str, root: str, old: Tree, source: Tree, names: list[str]) -> None:
    """`names` have kept their access, and all files have the content of `source`."""
    found = read_tree(root)
    for name in FILES:
        expect(route, name, found[name].content, source[name].content)
    for name in names:
        if name in DIRECTORIES:
            expect(route, name, (found[name].access, found[name].note), (old[name].access, old[name].note))
        elif root.startswith(f"{MOUNT}/"):
            expect(route, name, without_running(found[name].access), without_running(old[name].access))
        else:
            expect(route, name, found[name].access, replace(old[name].access, mode=old[name].access.mode & ~SET_IDS))


def expect_no_wider(route: str, root: str, source_root: str, umask: int) -> None:
    """New local entries have no owner of the source, so the rights of its owners and groups are not compared."""
    source = read_tree(source_root)
    found = read_tree(root)
    expect(route, "names", sorted(found), sorted(source))
    for name, entry in found.items():
        stored = source[name].access
        expect(route, name, entry.content, source[name].content)
        # The user who has downloaded a directory can always list it.
        listing = stat.S_IRUSR | stat.S_IXUSR if name in DIRECTORIES else 0
        allowed = (stored.mode & ~umask & ~SET_IDS) | listing
        expect(route, f"surplus mode of {name}", oct(entry.access.mode & ~allowed), oct(0))
        on_the_way = [source[other].access for other in source if other in (".", name) or name.startswith(f"{other}/")]
        for user in USERS:
            if any(user.uid == it.uid or it.gid in (user.gid, *user.groups) for it in on_the_way):
                continue
            before = attempt(user, rights_at, f"{source_root}/{name}")
            after = attempt(user, rights_at, f"{root}/{name}")
            gained = [now and not earlier for earlier, now in zip(before, after, strict=True)]
            expect(route, f"rights that {user} gains at {name}", any(gained), False)


def check_copies() -> None:
    source = build(mounted("source"), "source")
    dbfs("snapshot", "create", "admin", f"copies-{SEED}")
    dbfs("cp", "-r", remote("source"), remote("copy"))
    expect_same("cp -r", mounted("copy"), source)
    dbfs("cp", "-r", remote("source", f"admin@copies-{SEED}"), remote("from-snapshot"))
    expect_same("cp -r from a snapshot", mounted("from-snapshot"), source)
    dbfs("cp", "-r", remote("source"), remote("away", "other"))
    dbfs("mv", remote("away", "other"), remote("returned"))
    expect_same("cp -r and mv between buckets", mounted("returned"), source)
    webdav("COPY", remote("source"), remote("dav"))
    expect_same("COPY of WebDAV", mounted("dav"), source)
    dbfs("snapshot", "restore", remote("source", f"admin@copies-{SEED}"), "--to", remote("beside"))
    expect_same("snapshot restore --to", mounted("beside"), source)
    expect_linked("snapshot restore --to", mounted("beside"))

    old = build(mounted("existing"), "existing", has_links=False)
    dbfs("cp", "-r", remote("source"), remote("existing"))
    expect_kept("cp -r onto a tree", mounted("existing"), old, source, DIRECTORIES)


def webdav(method: str, source: str, destination: str) -> None:
    url = os.environ["DAV_URL"]
    header = f"Destination: {url}{destination}"
    command = ["curl", "--silent", "--show-error", "--fail", "--insecure", "--user", os.environ["DAV_LOGIN"]]
    subprocess.run([*command, "--request", method, "--header", header, f"{url}{source}"], check=True)


def check_uploads() -> None:
    old = build(mounted("target"), "target", has_links=False)
    routes = [["upload", "-r"], ["sync", "--up"], ["upload", "-r", "--preserve"], ["sync", "--up", "--preserve"]]
    for route in routes:
        name = "".join(route)
        source = build(local(name), name, has_links=False)
        dbfs(*route, local(name), remote("target"))
        if "--preserve" not in route:
            expect_kept(name, mounted("target"), old, source, DIRECTORIES + FILES)
            continue
        for path, entry in read_tree(mounted("target")).items():
            expect(name, path, (entry.access.uid, entry.access.gid), (old[path].access.uid, old[path].access.gid))
            if path in DIRECTORIES:
                expect(name, path, entry.note, old[path].note)
            else:
                given = source[path].access
                expect(name, path, (entry.access.mode, entry.access.acl), (given.mode & ~SET_IDS, given.acl))


def check_downloads() -> None:
    source = build(mounted("stored"), "stored")
    for route in (["download", "-r"], ["sync", "--down"]):
        name = "".join(route)
        dbfs(*route, remote("stored"), local(name))
        expect_no_wider(name, local(name), mounted("stored"), UMASK)
        dbfs(*route, "--preserve", remote("stored"), local(f"{name}-preserved"))
        expect_no_wider(f"{name} --preserve", local(f"{name}-preserved"), mounted("stored"), 0)
        old = build(local(f"{name}-existing"), "existing", has_links=False)
        dbfs(*route, remote("stored"), local(f"{name}-existing"))
        expect_kept(f"{name} onto a tree", local(f"{name}-existing"), old, source, DIRECTORIES + FILES)


def delete_by_command(name: str) -> None:
    dbfs("delete", f"{remote(name)}/{DEEPEST}")
    dbfs("delete", "-r", remote(name))


def delete_in_mount(name: str) -> None:
    shutil.rmtree(mounted(name))


def check_restores_of_one_file(keeper: str) -> None:
    """`keeper` is the command that restores a deleted file: `trash` or `versions`."""
    parents = [".", "d", "d/d", DEEPEST]
    for delete in (delete_by_command, delete_in_mount):
        name = f"{keeper}-{delete.__name__}"
        source = build(mounted(name), name)
        delete(name)
        dbfs(keeper, "restore", f"{remote(name)}/{DEEPEST}")
        expect_same(name, mounted(name), source, parents)


def check_restores_of_trees(keeper: str) -> None:
    name = f"{keeper}-tree"
    source = build(mounted(name), name)
    dbfs("delete", "-r", remote(name))
    dbfs("trash", "restore", remote(name))
    expect_same(name, mounted(name), source)

    name = f"{keeper}-snapshot"
    source = build(mounted(name), name)
    snapshot = remote(name, f"admin@{keeper}-{SEED}")
    dbfs("snapshot", "create", "admin", f"{keeper}-{SEED}")
    delete_in_mount(name)
    dbfs("snapshot", "restore", f"{snapshot}/{DEEPEST}")
    expect_same(f"{name} of one file", mounted(name), source, [".", "d", "d/d", DEEPEST])
    dbfs("snapshot", "restore", snapshot)
    expect_same(name, mounted(name), source)
    expect_linked(name, mounted(name))


def check_restores(keeper: str) -> None:
    check_restores_of_one_file(keeper)
    check_restores_of_trees(keeper)


def check_salvage() -> None:
    """MOUNT shows the installation into which `rescued` was salvaged too. A local twin stands in for the original."""
    original = build(local("original"), "stored")
    noted = {name: replace(entry, note=b"stored") for name, entry in original.items()}
    expect_same("salvage into an installation", mounted("stored"), noted)
    expect_no_wider("salvage to a directory", f"rescued{remote('stored')}", local("original"), UMASK)


PARTS: dict[str, Callable[[], None]] = {
    "copies": check_copies,
    "uploads": check_uploads,
    "downloads": check_downloads,
    "trash": lambda: check_restores("trash"),
    "history": lambda: check_restores("versions"),
    "salvage": check_salvage,
}

os.umask(UMASK)
try:
    PARTS[sys.argv[2]]()
finally:
    print(*FAILURES.values(), sep="\n", file=sys.stderr)
sys.exit(bool(FAILURES))
