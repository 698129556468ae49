"""Writes the compressed streams of tests/compression.rs with the system's liblz4 and libzstd.

The calls are those that Valkey 9.2 and Redis 8.10 make according to their sources. Neither server wrote these files.
"""
import ctypes as c

# One flush each: 3,000 commands, then a value of 3 MB, then one more command.
WRITES = [b"*2\r\n$4\r\nINCR\r\n$%d\r\n%s\r\n" % (len(key), key) for key in (b"key:%d" % (n % 7) for n in range(3000))]
WRITES += [b"*3\r\n$3\r\nSET\r\n$4\r\nlong\r\n$3000000\r\n" + b"0123456789" * 300_000 + b"\r\n", b"*1\r\n$4\r\nPING\r\n"]
BATCHES = [b"".join(WRITES[at:at + 10]) for at in range(0, 3000, 10)] + WRITES[3000:]
OUT, SIZE = c.create_string_buffer(8 << 20), c.c_size_t


def lz4():
    """One frame that never ends, with linked blocks of 64 KB and block checksums."""
    library, context = c.CDLL("liblz4.so.1"), c.c_void_p()
    library.LZ4F_createCompressionContext(c.byref(context), 100)

    def call(function, *args):
        return c.string_at(OUT, function(context, OUT, SIZE(len(OUT)), *args))

    stream = b"VCS\x01\x01\x00\x02" + call(library.LZ4F_compressBegin, (c.c_uint * 14)(4, 0, 0, 0, 0, 0, 0, 1))
    for batch in BATCHES:
        stream += call(library.LZ4F_compressUpdate, batch, SIZE(len(batch)), None) + call(library.LZ4F_flush, None)
    return stream


class Buffer(c.Structure):
    _fields_ = [("data", c.c_char_p), ("size", SIZE), ("position", SIZE)]


def zstd():
    """One frame for each flush. Every other frame is streamed, and so has no content size."""
    library, stream = c.CDLL("libzstd.so.1"), b""
    library.ZSTD_createCCtx.restype = c.c_void_p
    context = c.c_void_p(library.ZSTD_createCCtx())
    for index, batch in enumerate(BATCHES):
        source, target = Buffer(batch, len(batch), 0), Buffer(c.cast(OUT, c.c_char_p), len(OUT), 0)
        for directive in [0, 2][index % 2:]:
            library.ZSTD_compressStream2(context, c.byref(target), c.byref(source), directive)
        stream += OUT[:target.position]
    return stream


for name, encode in [("stream.lz4", lz4), ("stream.zstd", zstd)]:
    with open(name, "wb") as file:
        file.write(encode())
