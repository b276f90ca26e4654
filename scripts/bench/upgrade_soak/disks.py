"""What a full disk reports, and what a power cut leaves in a log."""

import struct
import zlib
from pathlib import Path
from random import Random

PAGE_BYTES = 4096
PAYLOAD_BYTES = 4 * PAGE_BYTES
EXT4_MAGIC = 0xEF53

# The start of a 64-bit `struct statfs`: type, block size, and the total, free and available blocks.
FULL_FILE_SYSTEM = struct.pack("=5Q", EXT4_MAGIC, PAGE_BYTES, 1 << 20, 256, 256)


def add_torn_write(data: Path, random: Random) -> None:
    """Appends an entry with one page missing, as tests/src/chaos/power.rs does."""
    log = max(data.rglob("r-*.wal"))
    header = b"P" + struct.pack("<I", PAYLOAD_BYTES)
    record = bytearray(b"\0\0\0\1L" + b"\1" * 16 + header + struct.pack("<I", zlib.crc32(header)))
    record += random.randbytes(PAYLOAD_BYTES + 8)
    lost = -log.stat().st_size % PAGE_BYTES + random.randrange(3) * PAGE_BYTES
    record[lost : lost + PAGE_BYTES] = bytes(PAGE_BYTES)
    with log.open("ab") as file:
        file.write(record)
