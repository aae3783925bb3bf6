#!/usr/bin/env python3
"""Commands give the same replies on aarch64 as on x86-64 where the processors and their C libraries
differ: `long double`, the bits of a NaN, numbers that fit no integer, and bytes above 127.

usage: same_arithmetic.py ARM_ANNULUS X86_ANNULUS
"""

import itertools
import random
import sys

from harness.servers import Connection, encode, proxy_server

# Doubles by their bits: zeros, ones, infinities, quiet and signalling NaNs of both signs, the
# extremes, and the numbers around the limits of integers.
DOUBLES = [bytes.fromhex(bits.ljust(16, "0")) for bits in (
    "0000 8000 3ff0 bff0 4000 3fb999999999999a c004 7ff0 fff0 7ff8 fff8 7ff8000000000123 "
    "fff0000000000456 7ff4 0000000000000001 7fefffffffffffff 41e0 c1e0000000200000 41f0 43e0 c3e0 "
    "c3e0000000000001 43f0").split()]
UNARY = [
    "-a", "tostring(a)", "a .. ''", "tonumber(tostring(a))", "cjson.encode(a)", "cmsgpack.pack(a)",
    "cjson.encode({[a] = 1})", "bit.tobit(a)", "bit.tohex(a)", "select(a, 1, 2)", "string.char(a)",
    "('abc'):sub(a)", "('abc'):byte(a)", "({1, 2})[a]", "select(2, math.modf(a))",
    "select(2, math.frexp(a))", "math.randomseed(a) or math.random()",
    *(f"math.{name}(a)" for name in "abs acos asin atan ceil cos cosh deg exp floor frexp log "
                                    "log10 modf rad sin sinh sqrt tan tanh".split()),
    *(f"string.format('%{code}', a)" for code in "c d u x e f .17g".split()),
    *(f"struct.pack('{code}', a)" for code in "b B i I l L f".split()),
]
BINARY = [
    *(f"a {operator} b" for operator in "+ - * / % ^".split()), "a * b + a", "bit.lshift(a, b)",
    *(f"math.{name}(a, b)" for name in "atan2 fmod ldexp max min pow".split()),
]
# It returns the bits of the expression, or its error, for each operand or pair of operands.
SCRIPT = """
local results = {}
for _, first in ipairs(ARGV) do
  for i = 1, %d do
    local a, b = struct.unpack('>d', first), struct.unpack('>d', ARGV[i])
    local _, result = pcall(function() return (%s) end)
    results[#results + 1] = type(result) == 'number' and struct.pack('>d', result)
                            or tostring(result)
  end
end
return results"""
HIGH_BYTES = [b"\x80", b"\xff", b"a", b"\xc3\xa9", b"\x7f"]
EDGES = ["0", "-0", "0.1", "1e-17", "5e-18", "18446744073709551617", "1e4932", "1.2e4932",
         "-1e4932", "1e-4940", "1e-4951", "1e-4960", "1e5000", "inf", "nan", "0x1.8p1", "0b1",
         "1@1", " 1", "1e"]


def script_commands():
    for expressions, operands in ((UNARY, 1), (BINARY, len(DOUBLES))):
        for expression in expressions:
            yield "EVAL", SCRIPT % (operands, expression), 0, *DOUBLES
    for number in DOUBLES:
        yield "EVAL", "return (struct.unpack('>d', ARGV[1]))", 0, number


def long_double_commands():
    for first, second in itertools.product(EDGES, repeat=2):
        yield "SET", "sum", first
        yield "INCRBYFLOAT", "sum", second
    for edge in EDGES:
        yield "ZADD", "scores", 0, "zero", "inf", "highest"
        yield "ZCOUNT", "scores", f"({edge}", "inf"
    for timeout in ("-0.001", "-0.00099999999999999999999", "-1e-4960", "9.3e15", "1e4932"):
        yield "RPUSH", "list", "element"
        yield "BLPOP", "list", timeout
    draw = random.Random(1)
    for i in range(1_000):
        summand = f"{draw.randrange(-10 ** 22, 10 ** 22)}e{draw.randrange(-30, 0)}"
        yield "INCRBYFLOAT", f"sum{i % 100}", summand
        yield "HINCRBYFLOAT", "sums", i % 7, summand


def byte_commands():
    for text in HIGH_BYTES:
        yield "ZADD", "members", 0, text
        yield "SADD", "set", text
        yield "PFADD", "counter", text * 9
        yield "ZSCAN", "members", 0, "MATCH", b"[a-" + text[:1] + b"]*"
        yield ("EVAL", "local s = ARGV[1] return {s:upper(), s:find('[a-\\200]'), s:byte(), "
                       "s < 'b', string.format('%q', s), cjson.encode(s)}", 0, text)
    yield "ZRANGE", "members", "-", "+", "BYLEX"
    yield "SORT", "set", "ALPHA"
    yield "GET", "counter"


def replies(annulus, commands):
    with proxy_server([annulus, "dev", "--port", "{port}"]) as server:
        with Connection(server.port, timeout=120) as connection:
            found = []
            for command in commands:
                connection.send(encode(*command))
                found.append(connection.reply())
            return found


def main():
    commands = [*script_commands(), *long_double_commands(), *byte_commands()]
    found, wanted = (replies(annulus, commands) for annulus in sys.argv[1:])
    differences = 0
    for command, ours, theirs in zip(commands, found, wanted):
        assert command[0] != "EVAL" or not theirs.startswith(b"-"), (command, theirs)
        if ours != theirs:
            differences += 1
            lines = itertools.zip_longest(ours.split(b"\r\n"), theirs.split(b"\r\n"))
            first = next(pair for pair in lines if pair[0] != pair[1])
            print(f"{command[:3]}:\n  aarch64 {first[0]!r:.200}\n  x86-64  {first[1]!r:.200}")
    print(f"{len(commands) - differences} of {len(commands)} replies are equal")
    return 1 if differences else 0


if __name__ == "__main__":
    sys.exit(main())
