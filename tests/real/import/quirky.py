"""An S3 server with one bucket. It pages, orders, encodes and omits in the ways of real servers, or worse."""

import enum
import gzip
import hashlib
import threading
from dataclasses import dataclass
from datetime import UTC, datetime
from email.utils import formatdate
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, quote_plus, unquote
from xml.sax.saxutils import escape

# A page has this fraction of the requested entries, so that small buckets have several pages.
PAGE_DIVISOR = 40
PAGE_ENTRIES = 1000 // PAGE_DIVISOR


class Quirk(enum.Flag):
    # SeaweedFS
    NULL_VERSION_LAST = enum.auto()
    TREE_ORDER = enum.auto()
    OTHER_LISTED_ETAG = enum.auto()
    MARKERS_APART = enum.auto()
    # Ceph
    REPEATS_MARKED_KEY = enum.auto()
    RAW_MARKER = enum.auto()
    # AWS, R2 and their proxies
    SSE_S3 = enum.auto()
    UNPACKS_GZIP = enum.auto()
    COMPRESSES = enum.auto()
    NO_LIST_V2 = enum.auto()
    # Omissions that another listing repairs
    ENDS_EARLY = enum.auto()
    SKIPS_AFTER_MARKER = enum.auto()
    # Faults that must be reported
    HIDES_VERSIONS = enum.auto()
    HIDES_DELETION = enum.auto()
    LISTS_UNSERVED_KEY = enum.auto()
    DAMAGES = enum.auto()
    # Only the listing of its directory shows an old version, and the server does not serve it.
    LOSES_OLD_VERSION = enum.auto()
    # Only the listing without versions shows a key, and the server does not serve it.
    LISTS_ABSENT_KEY = enum.auto()


FAULTS = Quirk.HIDES_VERSIONS | Quirk.HIDES_DELETION | Quirk.LISTS_UNSERVED_KEY | Quirk.DAMAGES
FAULTS |= Quirk.LOSES_OLD_VERSION | Quirk.LISTS_ABSENT_KEY
# The keys that the faults affect.
HIDDEN, UNDELETED, UNSERVED, DAMAGED = "z/hidden", "z/undeleted", "z/unserved", "z/damaged"
LOST, ABSENT = "z/lost", "z/without versions"


@dataclass(frozen=True)
class Version:
    key: str
    id: str
    seconds: int
    # None for a delete marker.
    content: bytes | None

    @property
    def etag(self) -> str:
        return f'"{hashlib.md5(self.content or b"").hexdigest()}"'

    @property
    def is_gzip(self) -> bool:
        return self.key.endswith(".gz")


def element(name: str, text: object) -> str:
    return f"<{name}>{escape(str(text))}</{name}>"


def name_of(item: Version | str) -> str:
    return item if isinstance(item, str) else item.key


class Quirky(ThreadingHTTPServer):
    """`histories` has the versions of each key, newest first."""

    request_queue_size = 256

    def __init__(self, histories: dict[str, list[Version]], quirks: Quirk) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.histories, self.quirks = histories, quirks
        self.url = f"http://127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def listed_versions(self, key: str) -> list[Version]:
        versions = self.histories[key]
        if key == HIDDEN and Quirk.HIDES_VERSIONS in self.quirks:
            return []
        if key == UNDELETED and Quirk.HIDES_DELETION in self.quirks:
            return versions[1:]
        return sorted(versions, key=lambda it: it.id == "null" and Quirk.NULL_VERSION_LAST in self.quirks)

    def is_lost(self, item: Version | str) -> bool:
        return Quirk.LOSES_OLD_VERSION in self.quirks and item == self.histories[LOST][-1]

    def versions_after(self, query: dict[str, str]) -> list[Version]:
        key_marker, id_marker = query.get("key-marker", ""), query.get("version-id-marker", "")
        versions = [it for key in sorted(self.histories) if key >= key_marker for it in self.listed_versions(key)]
        marked = [it.id for it in versions if it.key == key_marker]
        if id_marker in marked:
            return versions[marked.index(id_marker) + 1 :]
        return versions if Quirk.REPEATS_MARKED_KEY in self.quirks else versions[len(marked) :]

    def place_in_tree(self, item: Version | str) -> list[str]:
        """Each key with a history has a directory for it, and its null version is a file beside that."""
        has_directory = isinstance(item, Version) and item.id != "null"
        return (name_of(item).rstrip("/") + ".versions" * has_directory).split("/")

    def list_versions(self, query: dict[str, str]) -> str:
        limit, marker = page_limit(query), query.get("key-marker", "")
        items = select(self.versions_after(query), query, marker)
        if Quirk.TREE_ORDER in self.quirks:
            in_directory = [it for it in self.versions_after(query) if f"{it.key}.versions" == query.get("prefix")]
            items = [it for it in in_directory if it.id != "null"] + items
        if not query.get("prefix", "").endswith("/"):
            items = [item for item in items if not self.is_lost(item)]
        is_flat_sequel = marker and "delimiter" not in query
        if is_flat_sequel and Quirk.SKIPS_AFTER_MARKER in self.quirks:
            items = items[1:]
        if Quirk.TREE_ORDER in self.quirks:
            collected = set(sorted(items, key=self.place_in_tree)[: limit + 1])
            items = [item for item in items if item in collected]
        page, xml = items[:limit], ""
        if len(items) > limit and not (is_flat_sequel and Quirk.ENDS_EARLY in self.quirks):
            key = name_of(page[-1])
            xml += element("IsTruncated", "true")
            xml += element("NextKeyMarker", key if Quirk.RAW_MARKER in self.quirks else quote_plus(key))
            xml += element("NextVersionIdMarker", getattr(page[-1], "id", ""))
        if Quirk.MARKERS_APART in self.quirks:
            page.sort(key=lambda item: isinstance(item, Version) and item.content is None)
        return listing("ListVersionsResult", xml + "".join(self.describe(item, "Version") for item in page))

    def list_objects(self, query: dict[str, str]) -> str:
        """The keys are not sorted if the server walks a tree. A token is the number of keys before the page."""
        current = [self.histories[key][0] for key in sorted(self.histories) if key > query.get("marker", "")]
        if Quirk.LISTS_ABSENT_KEY in self.quirks:
            current.append(Version(ABSENT, "null", 1_700_000_000, b"absent"))
        items = select([it for it in current if it.content is not None], query, query.get("marker", ""))
        has_tokens = "list-type" in query
        if has_tokens and Quirk.TREE_ORDER in self.quirks:
            items.sort(key=self.place_in_tree)
        start = int(query.get("continuation-token", 0))
        end = start + page_limit(query)
        xml = "".join(self.describe(item, "Contents") for item in items[start:end])
        if end < len(items):
            xml += element("IsTruncated", "true") + element("NextContinuationToken", end) * has_tokens
        return listing("ListBucketResult", xml)

    def describe(self, item: Version | str, name: str) -> str:
        if isinstance(item, str):
            return f"<CommonPrefixes>{element('Prefix', quote_plus(item))}</CommonPrefixes>"
        time = datetime.fromtimestamp(item.seconds, UTC).isoformat()
        xml, etag = element("Key", quote_plus(item.key)) + element("LastModified", time), item.etag
        if name == "Version":
            is_null = item.id == "null"
            is_latest = item == self.histories[item.key][0] or (is_null and Quirk.NULL_VERSION_LAST in self.quirks)
            xml += element("VersionId", item.id) + element("IsLatest", str(is_latest).lower())
            if is_null and Quirk.OTHER_LISTED_ETAG in self.quirks:
                etag = f'"{"0" * 32}-2"'
        if item.content is None:
            return f"<DeleteMarker>{xml}</DeleteMarker>"
        return f"<{name}>{xml}{element('ETag', etag)}{element('Size', len(item.content))}</{name}>"


def page_limit(query: dict[str, str]) -> int:
    return max(1, int(query.get("max-keys", 1000)) // PAGE_DIVISOR)


def listing(name: str, xml: str) -> str:
    return f"<{name}>{element('EncodingType', 'url')}{xml}</{name}>"


def select(versions: list[Version], query: dict[str, str], marker: str) -> list[Version | str]:
    """Applies the prefix and the delimiter."""
    prefix, items = query.get("prefix", ""), []
    for version in versions:
        if version.key.startswith(prefix):
            name, slash, _ = version.key.removeprefix(prefix).partition("/")
            items.append(f"{prefix}{name}/" if slash and "delimiter" in query else version)
    return [item for item in dict.fromkeys(items) if isinstance(item, Version) or item > marker]


class Handler(BaseHTTPRequestHandler):
    server: Quirky
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_: object) -> None:
        pass

    def do_HEAD(self) -> None:
        self.do_GET()

    def do_GET(self) -> None:
        path, _, text = self.path.partition("?")
        query, quirks = dict(parse_qsl(text, keep_blank_values=True)), self.server.quirks
        if key := unquote(path[1:].partition("/")[2]):
            self.serve_object(key, query)
        elif "versions" in query:
            self.reply(200, self.server.list_versions(query).encode())
        elif "list-type" in query and Quirk.NO_LIST_V2 in quirks:
            self.refuse(501, "NotImplemented")
        elif "max-keys" in query:
            self.reply(200, self.server.list_objects(query).encode())
        elif "versioning" in query:
            self.reply(200, b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
        elif "encryption" in query and Quirk.SSE_S3 in quirks:
            default = f"<ApplyServerSideEncryptionByDefault>{element('SSEAlgorithm', 'AES256')}"
            self.reply(200, f"<C><Rule>{default}</ApplyServerSideEncryptionByDefault></Rule></C>".encode())
        else:
            self.refuse(404, "NoSuchConfiguration")

    def serve_object(self, key: str, query: dict[str, str]) -> None:
        quirks = self.server.quirks
        versions = [it for it in self.server.histories.get(key, []) if query.get("versionId", it.id) == it.id]
        if not versions or self.server.is_lost(versions[0]) or (key == UNSERVED and Quirk.LISTS_UNSERVED_KEY in quirks):
            return self.refuse(404, "NoSuchKey")
        version = versions[0]
        if version.content is None:
            return self.refuse(*((405, "MethodNotAllowed") if "versionId" in query else (404, "NoSuchKey")))
        if "tagging" in query:
            return self.reply(200, b"<Tagging><TagSet/></Tagging>")
        body = version.content[::-1] if key == DAMAGED and Quirk.DAMAGES in quirks else version.content
        headers = {"etag": version.etag, "x-amz-version-id": version.id}
        headers["last-modified"] = formatdate(version.seconds, usegmt=True)
        if Quirk.SSE_S3 in quirks:
            headers["x-amz-server-side-encryption"] = "AES256"
        accepts_gzip = "gzip" in self.headers.get("accept-encoding", "")
        if version.is_gzip and not accepts_gzip and Quirk.UNPACKS_GZIP in quirks:
            body = gzip.decompress(body)
        elif version.is_gzip:
            headers["content-encoding"] = "gzip"
        elif accepts_gzip and Quirk.COMPRESSES in quirks:
            body, headers["content-encoding"] = gzip.compress(body), "gzip"
        return self.reply(200, body, headers)

    def refuse(self, status: int, code: str) -> None:
        self.reply(status, f"<Error>{element('Code', code)}</Error>".encode())

    def reply(self, status: int, body: bytes, headers: dict[str, str] | None = None) -> None:
        self.send_response_only(status)
        for name, value in ({"content-length": str(len(body))} | (headers or {})).items():
            self.send_header(name, value)
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)
