"""Random scripts: their commands, their conversions, and the libraries with random input."""

import hashlib
import json

from families import Command

# Shows any values as text, with the keys of tables sorted, since their order is left open.
SHOW = """local function show(v)
  if type(v) == 'number' then return string.format('%.17g', v) end
  if type(v) ~= 'table' then return type(v) .. ':' .. tostring(v) end
  local parts = {}
  for k, e in pairs(v) do parts[#parts + 1] = show(k) .. '=' .. show(e) end
  table.sort(parts)
  return '{' .. table.concat(parts, ',') .. '}'
end
local a, b, c = unpack(ARGV)
"""
PATTERN_PARTS = ["a", "b", ".", "%a", "%d", "%S", "[ab]", "[^a]", "[a-c%d]", "[]]", "*", "+", "-",
                 "?", "(", ")", "()", "(.)", "(%w+)", "^", "$", "%1", "%b()", "%f[%w]", "%", "["]
JSON_PARTS = ["{", "}", "[", "]", ":", ",", " ", '"a"', '"\\u00e9\\n"', '"\\ud83d\\ude00"', "1",
              '"\\ud83d"', '"\\x"', '"', "-2.5e3", "0x1F", "+1", "-", "inf", "true", "null", "nul"]
FORMAT_PARTS = ["<", ">", "!4", "!", "b", "B", "h", "H", "i3", "I", "l", "T", "d", "f", "x", " "]
VALUES = ["1.9", "-1e30", "'text'", "true", "false", "nil", "{}", "{1, nil, 2}", "{ok = 'a\\nb'}",
          "{err = 'MY error'}", "{double = 0.1}", "{big_number = '12'}", "{map = {a = {1}}}",
          "{set = {a = true}}", "{verbatim_string = {format = 'md', string = 'x'}}", "type",
          "redis.error_reply('word')", "redis.error_reply('-A b')", "redis.status_reply(1)",
          "redis.sha1hex(('x'):rep(tonumber(ARGV[1])))", "redis.REDIS_VERSION_NUM / 2^16",
          "missing",
          "error('text')", "error({err = 'MY error'})", "error()", "nil + 1", "redis.call()",
          "redis.call('nope')", "redis.pcall('get')", "redis.pcall('multi')", "redis.log(9, 'x')",
          "select(2, pcall(redis.call, 'get', {}))", "table.concat({1, {}})", "unpack({1, 2}, 2)",
          "math.randomseed(ARGV[1]) or math.random(1000)", "cjson.encode({[20] = 1})"]


def joined(draw, parts, most):
    return "".join(draw.choices(parts, k=draw.randint(0, most)))


def number(draw):
    whole = draw.choice([1, -1]) * 2 ** draw.randrange(50) + draw.randint(-1, 1)
    return draw.choice([whole, whole, whole / 8, draw.random()])


def document(draw, depth=0):
    """An object has at most one key, so that its encoding has only one order."""
    if depth < 3 and draw.rarely(2):
        elements = [document(draw, depth + 1) for _ in range(draw.choice([0, 1, 3, 17]) >> depth)]
        return {draw.element()[:40]: elements} if draw.rarely(3) else elements
    return draw.choice([number(draw), True, None, draw.element()[:300], 'é/"\x7f\t'])


def library_call(draw):
    """An expression, and the values of its variables."""
    subject, pattern = joined(draw, "aab c1()]", 10), joined(draw, PATTERN_PARTS, 5)
    text = json.dumps(document(draw))
    operation = draw.choice(["band", "bor", "bxor", "lshift", "rshift", "arshift", "rol", "ror",
                             "bswap", "bnot", "tobit"])
    return draw.choice([
        (f"a:{draw.choice(['find', 'match'])}(b, c)", subject, pattern, draw.randint(-12, 12)),
        ("a:find(b, 1, true)", subject, joined(draw, "ab(", 2)),
        ("a:gsub(b, c)", subject, pattern, joined(draw, ["x", "%0", "%1", "%2", "%%"], 3)),
        ("a:gsub(b, {a = 1, b = false}, 2)", subject, pattern),
        ("a:gsub(b, function(x) return x ~= 'a' and ('%s'):rep(2):format(x, x) end)", subject,
         pattern),
        ("(function() local t = {} for x in a:gmatch(b) do t[#t + 1] = x end return t end)()",
         subject, pattern),
        ("a:rep(b):upper():reverse()", subject, draw.randint(-1, 9)),
        ("cjson.decode(a)", joined(draw, JSON_PARTS, 6)),
        ("cjson.encode(cjson.decode(a))", text),
        ("cmsgpack.pack(cjson.decode(a))", text),
        ("cmsgpack.unpack(cmsgpack.pack(cjson.decode(a), 1))", text),
        ("cmsgpack.unpack_limit(a, 2, b)", bytes(draw.choices(b"\1\x92\xa1\xc1\xc3\xcd\xd0\xd9\xff",
                                                              k=6)), draw.randint(0, 7)),
        ("struct.size(a), struct.pack(a, b, c, b, c, b)", joined(draw, FORMAT_PARTS, 5),
         number(draw), number(draw)),
        ("struct.unpack(a, b)", joined(draw, FORMAT_PARTS + ["c2", "s", "Bc0"], 4),
         bytes(draw.choices(b"\0\1\2a\x90", k=20))),
        (f"bit.{operation}(a, b), bit.tohex(a, c)", number(draw), number(draw),
         draw.randint(-9, 9)),
    ])


def function_commands(draw, key):
    """A library has one function and the list names one library, so that order plays no part."""
    library, function = draw.choice(["one", "two"]), draw.choice(["f", "g"])
    flags = draw.choice(["", "'no-writes'", "'allow-oom', 'allow-stale'", "'unknown'"])
    body = draw.choice(["{keys, values}", "redis.call('INCR', keys[1])", "missing"])
    text = (f"#!lua name={library}\nredis.register_function{{function_name='{function}', "
            f"flags={{{flags}}}, callback=function(keys, values) return {body} end}}")
    return [
        Command(["FUNCTION", "DELETE", library] if draw.rarely(3)
                else ["FUNCTION", "LOAD", "REPLACE", text]),
        Command([draw.choice(["FCALL", "FCALL_RO"]), function, 1, key, draw.element()]),
        Command(["FUNCTION", "LIST", "WITHCODE", "LIBRARYNAME", library]),
        Command(["FUNCTION", "STATS"]),
    ]


def commands(draw):
    key = draw.key("script")
    if draw.rarely(8):
        return function_commands(draw, key)
    choose_protocol = draw.choice(["", "redis.setresp(3) "])
    if draw.rarely(2):
        expression, *values = library_call(draw)
        script = f"{SHOW}return show({{pcall(function() return {{{expression}}} end)}})"
        return [Command(["EVAL", script, 0, *values])]
    if draw.rarely(2):
        script = f"{choose_protocol}return {draw.choice(VALUES)}"
        return [Command([draw.choice(["EVAL", "EVAL_RO"]), script, 0, draw.randrange(130)])]
    shebang = draw.choice(["", "", "#!lua\n", "#!lua flags=no-writes,allow-oom\n", "#!lua x\n"])
    script = (f"{shebang}{choose_protocol}return redis.{draw.choice(['call', 'pcall'])}"
              "(ARGV[1], KEYS[1], unpack(ARGV, 2))")
    digest = hashlib.sha1(script.encode()).hexdigest()
    words = draw.choice([["SET", draw.element()], ["GET"], ["INCRBY", draw.integer()], ["DEL"],
                         ["HSET", "f", draw.element()], ["HMGET", "f", "g"], ["TYPE"],
                         ["ZINCRBY", 0.5, "m"], ["ZRANGE", 0, 0, "WITHSCORES"]])
    return [
        Command(["SCRIPT", "FLUSH"] if draw.rarely(3) else ["SCRIPT", "LOAD", script]),
        Command(["SCRIPT", "EXISTS", digest, "none"]),
        Command([draw.choice(["EVALSHA", "EVALSHA_RO"]), digest, 1, key, *words]),
        Command(["EVAL", script, draw.choice([-1, 9, "x"]) if draw.rarely() else 1, key, *words]),
    ]
