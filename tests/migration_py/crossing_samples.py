"""The messages of `test_crossings.py`, and everything that an application can see of one that has arrived."""

import hashlib
import json
import re
import time
import uuid
from dataclasses import dataclass, field
from typing import Any

import proton
from proton import symbol

from support.clients.matrix_peers import Amqp, Note, Serialized, owned

HOUR_MS = 3_600_000
TEXT = "caf\u00e9 \u4e2d"
EMOJI = "\U0001f600"
BYTES = bytes(range(256))
# These are stored in chunks.
LARGE_TEXT, LARGE_BYTES = TEXT * 80_000, BYTES * 2_500
UUID = uuid.UUID("6f1c0c2e-52f4-4c6b-9d0a-3b5f8e7a1c44")
TYPED = {
    "flag": True,
    "tiny": proton.byte(-1),
    "small": proton.short(2),
    "count": proton.int32(3),
    "total": 1 << 40,
    "share": proton.float32(0.5),
    "price": 2.25,
    "name": TEXT,
}
GROUP = {"JMSXGroupID": "group", "JMSXGroupSeq": proton.int32(3)}
SECTIONS = {0x75: "data", 0x76: "sequence", 0x77: "value"}
FOOTER = 0x78


@dataclass
class Sample:
    """`fields` are keywords of the producer's `send`. `tail` is appended to an encoded AMQP message."""

    note: Note
    fields: dict[str, Any] = field(default_factory=dict)
    tail: bytes = b""


def section(code: int, value: Any) -> bytes:
    data = proton.Data()
    data.put_object(proton.Described(proton.ulong(code), value))
    return bytes(data.encode())


JMS_SAMPLES = {
    "text": Sample(Note(TEXT + EMOJI)),
    "empty text": Sample(Note("")),
    "bytes": Sample(Note(BYTES)),
    "map": Sample(Note({**TYPED, "raw": b"\x00\x01"})),
    "stream": Sample(Note(list(TYPED.values()))),
    "object": Sample(Note(Serialized(TEXT))),
    "no body": Sample(Note()),
    "headers": Sample(
        Note("x", TYPED | GROUP, "order-1"),
        {"type": "kind", "reply_to": "/queue/replies", "priority": 7, "ttl_ms": HOUR_MS},
    ),
    "large text": Sample(Note(LARGE_TEXT)),
    "large bytes": Sample(Note(LARGE_BYTES)),
}
AMQP_FIELDS = {
    "subject": "kind",
    "reply_to": "queue://replies",
    "priority": 7,
    "ttl": HOUR_MS / 1000,
    "creation_time": 1_700_000_000,
    "content_type": "text/plain",
    "content_encoding": "identity",
    "group_id": "group",
    "group_sequence": 3,
    "reply_to_group_id": "replies",
    "annotations": {symbol("x-opt-note"): "noted"},
}
IDS = {"Qpid JMS": "ID:6f1c:1:1:1-1", "string": "order-7", "uuid": UUID, "number": 7, "binary": b"\x00\xff"}
JSON = {"content_type": "application/json"}
STAMPED = {"at": proton.timestamp(5), "key": UUID}
AMQP_SAMPLES = {
    "string": Sample(Note(TEXT + EMOJI)),
    "empty string": Sample(Note("")),
    "data": Sample(Note(BYTES)),
    "binary value": Sample(Note(BYTES), {"inferred": False}),
    "json": Sample(Note(f'"{TEXT}"'.encode()), JSON),
    "json with emoji": Sample(Note(f'"{EMOJI}"'.encode()), JSON),
    "map": Sample(Note(TYPED)),
    "nested map": Sample(Note({"lines": [1, {"name": TEXT}]})),
    "map with emoji": Sample(Note({"face": EMOJI})),
    "map of AMQP types": Sample(Note({"count": proton.uint(1), **STAMPED})),
    "list": Sample(Note(list(TYPED.values()))),
    "sequence": Sample(Note([1, "two"]), {"inferred": True}),
    "number": Sample(Note(42)),
    "null": Sample(Note(), tail=section(0x77, None)),
    "no body": Sample(Note()),
    "footer": Sample(Note(BYTES), tail=section(FOOTER, {symbol("sum"): "1"})),
    "headers": Sample(Note("x", TYPED | {"content-type": "own", "face": EMOJI}, "order-1"), AMQP_FIELDS),
    "properties of AMQP types": Sample(Note("x", STAMPED)),
    **{f"{kind} id": Sample(Note("x", correlation=value), {"id": value}) for kind, value in IDS.items()},
    "large string": Sample(Note(LARGE_TEXT)),
    "large json": Sample(Note(f'"{LARGE_TEXT}"'.encode()), JSON, section(FOOTER, {symbol("sum"): "1"})),
    "large map": Sample(Note({"text": LARGE_TEXT})),
    "large data with AMQP types": Sample(Note(LARGE_BYTES, STAMPED)),
}
STOMP_HEADERS = {"type": "kind", "reply-to": "/queue/replies", "priority": 7, "content-type": "text/plain"}
SAMPLES = {
    "openwire": JMS_SAMPLES,
    "qpid": JMS_SAMPLES,
    "amqp": AMQP_SAMPLES,
    "stomp": {
        "text": Sample(Note(TEXT + EMOJI)),
        "bytes": Sample(Note(BYTES)),
        "headers": Sample(
            Note("x", {"name": TEXT, "expires": int(time.time() * 1000) + 24 * HOUR_MS} | STOMP_HEADERS | GROUP, "1")
        ),
        "large text": Sample(Note(LARGE_TEXT)),
    },
    "mqtt": {
        "payload": Sample(Note(BYTES)),
        "empty payload": Sample(Note(b"")),
        "large payload": Sample(Note(LARGE_BYTES)),
    },
}


def samples(producer: str, transformer: str | None) -> dict[str, Sample]:
    """With `jms`, ActiveMQ gives AMQP consumers an emoji in a map or JSON in Java's encoding, which is not UTF-8."""
    garbled = ("map with emoji", "json with emoji") if transformer == "jms" else ()
    return {name: sample for name, sample in SAMPLES[producer].items() if name not in garbled}


def send(peer: Any, address: str, sample: Sample) -> None:
    if not isinstance(peer, Amqp):
        peer.send(address, sample.note, **sample.fields)
        return
    note = sample.note
    fields = {"durable": True, "inferred": isinstance(note.body, bytes), **sample.fields}
    message = proton.Message(note.body, properties=note.properties or None, correlation_id=note.correlation, **fields)
    peer.send_encoded(bytes(message.encode()) + sample.tail)


def shown(value: Any) -> str:
    """A short text that differs with the type and the value."""
    if isinstance(value, dict):
        text = str(sorted((key, shown(item)) for key, item in value.items()))
    else:
        text = str([shown(item) for item in value]) if isinstance(value, list) else repr(value)
    digest = hashlib.sha256(text.encode()).hexdigest()[:8]
    return f"{type(value).__name__} {text if len(text) < 120 else f'{text[:40]}... {digest}'}"


def sections_of(encoded: bytes) -> dict[int, Any]:
    found = {}
    while encoded:
        data = proton.Data()
        encoded = encoded[data.decode(encoded) :]
        data.rewind()
        data.next()
        described = data.get_object()
        found[described.descriptor] = owned(described.value)
    return found


def amqp_fields(peer: Amqp, message: Any) -> dict[str, Any]:
    sections = sections_of(peer.encoded)
    names = ("subject", "priority", "durable", "content_type", "content_encoding", "group_id", "group_sequence")
    fields = {name: getattr(message, name) for name in (*names, "reply_to", "reply_to_group_id")}
    annotations = {str(name): value for name, value in (message.annotations or {}).items()}
    return fields | {
        "id": owned(message.id),
        "expires": message.ttl > 0,
        "sections": [name for code, name in SECTIONS.items() if sections.get(code) is not None],
        "footer": sections.get(FOOTER),
        "note": annotations.get("x-opt-note"),
        "created": message.creation_time if message.subject and message.reply_to_group_id else None,
    }


def observe(protocol: str, peer: Any, has_own_id: bool) -> dict[str, str]:
    """Receives a message. Values that differ between two runs, such as times and generated ids, are left out."""
    note = peer.receive()
    fields: dict[str, Any] = {}
    properties = dict(note.properties)
    if protocol == "amqp":
        fields = amqp_fields(peer, note.native)
    elif protocol == "stomp":
        fields = {"id": properties.pop("message-id"), "expires": properties.pop("expires", "0") != "0"}
    elif protocol == "mqtt":
        fields = {"qos": note.native.qos, "retain": note.native.retain}
        # ActiveMQ prints the address of a byte array in a map.
        note.body = re.sub(rb"\[B@\w+", b"", note.body)
    else:
        fields = note.native | {"expiration": note.native["expiration"] != 0}
    if protocol in ("stomp", "mqtt") and isinstance(note.body, bytes) and note.body.startswith(b'{"'):
        # The order of a map's entries has no meaning.
        note.body = json.loads(note.body)
    identity = fields.pop("id", None)
    if has_own_id:
        fields["id"] = "generated" if re.fullmatch(r"ID:.+(-\d+){3}(:-?\d+){4}", str(identity)) else identity
    for name in ("destination", "original-destination", "subscription", "ack", "timestamp", "content-length"):
        properties.pop(name, None)
    if protocol not in ("amqp", "qpid"):
        # These describe the AMQP encoding, and only AMQP consumers must never get them.
        for name in ("HEADER", "PROPERTIES", "ORIGINAL_ENCODING"):
            properties.pop(f"JMS_AMQP_{name}", None)
    fields |= {"body": note.body, "correlation": note.correlation}
    fields |= {f"property {name}": value for name, value in properties.items()}
    return {name: shown(value) for name, value in fields.items() if value is not None}
