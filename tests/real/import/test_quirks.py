"""Whatever a source does to its listings, an import is complete or does not exit with status 0."""

import gzip
import itertools
import os
import random

import pytest
from harness import dbfs, read
from moving import environment, list_versions, move, s3
from quirky import (
    ABSENT,
    DAMAGED,
    FAULTS,
    HIDDEN,
    LOST,
    PAGE_ENTRIES,
    UNDELETED,
    UNSERVED,
    Quirk,
    Quirky,
    Version,
)

FIRST_SEED = int(os.environ["IMPORT_SEED"])
SEEDS = 3
NUMBERS = itertools.count()
Histories = dict[str, list[Version]]


def create_histories(chance: random.Random) -> Histories:
    """Each letter is a write, oldest first: a version, the null version, or a delete marker."""
    writes = {f"img/{number:03}": "v" for number in range(PAGE_ENTRIES + chance.randrange(2, 9))}
    writes |= {"img.txt": "v", "img.old": "vvd", "img-small/a": "vv", "img-small/gone": "vd", "a": "vv", "a.txt": "v"}
    writes |= {f"log%3A{number:02} +": chance.choice(["v", "n", "vd", "vv"]) for number in range(PAGE_ENTRIES)}
    writes |= {"long": "v" * (PAGE_ENTRIES + chance.randrange(1, 9)), "packed.gz": "n"}
    writes |= {"null first": "nvv", "null between": "vnv", "suspended": "vvn", "null deleted": "nd"}
    writes |= {HIDDEN: "v", UNDELETED: "vd", UNSERVED: "v", DAMAGED: "v", LOST: "vv"}
    histories = {}
    for key, letters in writes.items():
        versions = []
        for index, letter in enumerate(letters):
            content = f"{key} {index}".encode()
            content = None if letter == "d" else gzip.compress(content) if key.endswith(".gz") else content
            version_id = "null" if letter == "n" else f"id{chance.getrandbits(64):x}"
            versions.insert(0, Version(key, version_id, 1_700_000_000 + index, content))
        histories[key] = versions
    return histories


def assert_complete(bucket: str, histories: Histories) -> None:
    """A matching ETag proves the content, unless the import has copied the ETag without verifying it."""
    versions = [version for key in sorted(histories) for version in histories[key]]
    for kind, is_marker in [("Versions", False), ("DeleteMarkers", True)]:
        found = [(it["Key"], it["VersionId"], it["IsLatest"], it["ETag"]) for it in list_versions(s3, bucket, kind)]
        of_kind = [it for it in versions if (it.content is None) == is_marker]
        assert found == [(it.key, it.id, it == histories[it.key][0], None if is_marker else it.etag) for it in of_kind]
    for key in ["suspended", "packed.gz", DAMAGED]:
        assert read(s3, bucket, key) == histories[key][0].content


def new_bucket() -> str:
    return f"quirks-{next(NUMBERS)}"


@pytest.mark.parametrize(
    "quirks",
    [
        Quirk.NULL_VERSION_LAST | Quirk.TREE_ORDER | Quirk.OTHER_LISTED_ETAG | Quirk.MARKERS_APART,
        Quirk.REPEATS_MARKED_KEY | Quirk.RAW_MARKER | Quirk.SSE_S3 | Quirk.UNPACKS_GZIP,
        Quirk.ENDS_EARLY | Quirk.SKIPS_AFTER_MARKER | Quirk.COMPRESSES | Quirk.NO_LIST_V2,
    ],
)
def test_quirks_of_real_servers_lose_nothing(quirks: Quirk) -> None:
    bucket, histories = new_bucket(), create_histories(random.Random(0))
    total = sum(map(len, histories.values()))
    with Quirky(histories, quirks) as source:
        planned = move(bucket, "-n", url=source.url)
        assert move(bucket, url=source.url) == planned
        assert sorted(planned) == ["delete_markers", "versions"]
        assert_complete(bucket, histories)
        assert move(bucket, url=source.url) == {"unchanged": total}


def test_history_behind_pages_of_longer_keys_is_copied() -> None:
    bucket, histories = new_bucket(), create_histories(random.Random(0))
    histories["gone"] = [Version("gone", "id2", 1_700_000_001, None), Version("gone", "id1", 1_700_000_000, b"old")]
    for key in (f"gone-{number:02}" for number in range(2 * PAGE_ENTRIES)):
        histories[key] = [Version(key, "id1", 1_700_000_000, b"longer")]
    with Quirky(histories, Quirk.TREE_ORDER) as source:
        move(bucket, url=source.url)
    assert_complete(bucket, histories)


def test_each_fault_is_named_and_a_later_run_repairs_it() -> None:
    bucket, histories = new_bucket(), create_histories(random.Random(0))
    with Quirky(histories, FAULTS | Quirk.SSE_S3) as source:
        reasons = move(bucket, url=source.url, status=9)["reasons"]
        assert sorted(reasons) == [DAMAGED, HIDDEN, LOST, UNDELETED, UNSERVED, ABSENT]
        source.quirks = Quirk(0)
        move(bucket, url=source.url)
    assert_complete(bucket, histories)


@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + SEEDS))
def test_import_is_complete_or_fails(seed: int) -> None:
    chance = random.Random(seed)
    bucket, histories, quirks = new_bucket(), create_histories(chance), Quirk(0)
    for quirk in Quirk:
        if chance.random() < (0.1 if quirk in FAULTS else 0.4):
            quirks |= quirk
    with Quirky(histories, quirks) as source:
        ran = dbfs("import", f"s3://{bucket}", "/", "--endpoint-url", source.url, status=None, env=environment())
    print(quirks, ran.stdout.decode(), ran.stderr.decode())
    assert (ran.returncode == 0) == (not quirks & FAULTS)
    if ran.returncode == 0:
        assert_complete(bucket, histories)
        assert b"a/b beside an object a" in ran.stderr
