"""The timed commands, their input, and the verification of their results. All are the same for every system."""

import os
import shutil
import stat
import sys
import tarfile
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import in_place
from launcher.commands import CommandFailure, Failure, run

REPOSITORY = Path(__file__).resolve().parents[3]
# The source tree is that of a fixed commit, so that results stay comparable while the repository grows.
TREE_COMMIT = "a5cde812aa010697d20c19e6b42b32f7370ab224"
IN_PLACE = '"$PYTHON" -S "$IN_PLACE"'
WORD = "chunk"
# A FUSE daemon receives the fsync of its root directory, but never `syncfs`. The local disk needs `syncfs`.
FLUSH = "sync . && sync -f ."


def require_commit(commit: str) -> None:
    try:
        run("git", "cat-file", "-e", f"{commit}^{{commit}}", cwd=REPOSITORY)
    except CommandFailure as failure:
        remedy = "run `git fetch --unshallow`, or pass `--commit HEAD` to measure another tree"
        raise Failure(f"{REPOSITORY} lacks the commit {commit}; {remedy}") from failure


class Input:
    """An archive of the `paths` of `commit`, or of all of it, a large file of random bytes, and many files."""

    def __init__(self, directory: Path, commit: str, paths: list[str], large_mib: int, file_count: int) -> None:
        self.many = directory / "many"
        self.file_count = file_count
        self.archive = directory / "tree.tar"
        require_commit(commit)
        run("git", "archive", "--prefix=tree/", "--output", self.archive, commit, "--", *paths, cwd=REPOSITORY)
        self.files: dict[str, bytes] = {}
        self.executables: set[str] = set()
        self.links: dict[str, str] = {}
        with tarfile.open(self.archive) as archive:
            for member in archive:
                if member.issym():
                    self.links[member.name] = member.linkname
                elif content := archive.extractfile(member):
                    self.files[member.name] = content.read()
                    if member.mode & stat.S_IXUSR:
                        self.executables.add(member.name)
        self.large = directory / "large"
        with self.large.open("wb") as file:
            for _ in range(large_mib):
                file.write(os.urandom(1 << 20))
        # No setting of the user reaches the commands. Background maintenance of git would outlive its workload.
        settings = directory / "gitconfig"
        settings.write_text(
            "[user]\nname = bench\nemail = bench@example.com\n[safe]\ndirectory = *\n"
            "[gc]\nauto = 0\n[maintenance]\nauto = false\n"
        )
        self.env = {
            "PATH": os.environ["PATH"],
            "LC_ALL": "C",
            "GIT_CONFIG_GLOBAL": str(settings),
            "GIT_CONFIG_NOSYSTEM": "1",
            "ARCHIVE": str(self.archive),
            "LARGE": str(self.large),
            "PYTHON": sys.executable,
            "IN_PLACE": in_place.__file__,
        }


def create_many(given: Input) -> Path:
    """One directory of empty files. `du` lists all of it before it asks for the first attributes."""
    if not given.many.exists():
        given.many.mkdir()
        for number in range(given.file_count):
            (given.many / str(number)).touch()
    return given.many


def expect(condition: bool, problem: str) -> None:
    if not condition:
        raise Failure(problem)


def verify_tree(root: Path, given: Input, _output: str) -> None:
    for name, content in given.files.items():
        path = root / name
        expect(path.read_bytes() == content, f"{name} has the wrong content")
        expect(bool(path.stat().st_mode & stat.S_IXUSR) == (name in given.executables), f"{name} has the wrong mode")
    for name, target in given.links.items():
        expect(os.readlink(root / name) == target, f"{name} has the wrong target")


def verify_matches(_root: Path, given: Input, output: str) -> None:
    def count_matches(content: bytes) -> int:
        return sum(WORD.encode() in line for line in content.split(b"\n"))

    counts = {f"{name}:{count_matches(content)}" for name, content in given.files.items()}
    wrong = counts.symmetric_difference(output.splitlines())
    expect(not wrong, f"grep has wrong or missing counts: {sorted(wrong)[:5]}")


def verify_commit(root: Path, given: Input, _output: str) -> None:
    run("git", "fsck", "--strict", cwd=root / "tree", env=given.env)
    names = run("git", "ls-tree", "-rz", "--name-only", "HEAD", cwd=root / "tree", env=given.env).split("\0")[:-1]
    expect({f"tree/{name}" for name in names} == {*given.files, *given.links}, "the commit has the wrong files")


def verify_removal(root: Path, _given: Input, _output: str) -> None:
    expect("tree" not in os.listdir(root), "the tree still exists")


def verify_large(root: Path, given: Input, _output: str) -> None:
    run("cmp", given.large, root / "large")


def verify_byte_count(_root: Path, given: Input, output: str) -> None:
    expect(f"\n{given.large.stat().st_size} bytes" in output, f"dd read the wrong number of bytes: {output}")


def verify_overwrites(root: Path, given: Input, _output: str) -> None:
    expected = given.large.with_name("overwritten")
    if not expected.exists():
        shutil.copy(given.large, expected)
        in_place.overwrite(str(expected))
    run("cmp", expected, root / "large")


def verify_rows(root: Path, _given: Input, _output: str) -> None:
    expect(in_place.has_all_rows(str(root / "rows.db")), "the database is damaged or lacks rows")


def verify_file_count(_root: Path, given: Input, output: str) -> None:
    expect(len(set(output.splitlines())) == given.file_count + 1, "du has found the wrong number of files")


@dataclass(frozen=True)
class Workload:
    title: str
    # Runs in the root directory of the mount.
    script: str
    # Receives the root directory, the input, and the output of the script. Written files are read from a fresh mount.
    verify: Callable[[Path, Input, str], None]
    # The earlier workloads whose files it needs.
    needs: tuple[str, ...] = ()
    is_read_only: bool = False
    # Returns a local directory, which is copied into the mount before the timing starts.
    prepare: Callable[[Input], Path] | None = None


# In the order of execution.
WORKLOADS = {
    "tar": Workload("`tar x`, then flush", f'tar xf "$ARCHIVE" && {FLUSH}', verify_tree),
    "grep": Workload("`grep -r`", f"grep -rac {WORD} tree", verify_matches, ("tar",), is_read_only=True),
    "git": Workload(
        "`git add`, `commit`, `fsck`",
        f"(cd tree && git init -q && git add -Af && git commit -qm tree && git fsck) && {FLUSH}",
        verify_commit,
        ("tar",),
    ),
    "rm": Workload("`rm -r`", f"rm -rf tree && {FLUSH}", verify_removal, ("tar", "git")),
    "write": Workload("write {mib} MiB with `fsync`", 'dd if="$LARGE" of=large bs=1M conv=fsync', verify_large),
    "read": Workload(
        "read {mib} MiB", "dd if=large of=/dev/null bs=1M 2>&1", verify_byte_count, ("write",), is_read_only=True
    ),
    "overwrite": Workload(
        "100 random 4 KiB writes with `fsync` into {mib} MiB",
        f"{IN_PLACE} overwrite large",
        verify_overwrites,
        ("write",),
    ),
    "sqlite": Workload("100 SQLite commits", f"{IN_PLACE} commit rows.db", verify_rows),
    "du": Workload("`du` of {files:,} files", "du -a many", verify_file_count, is_read_only=True, prepare=create_many),
}
