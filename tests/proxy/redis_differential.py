#!/usr/bin/env python3
"""Sends the same bytes to Debian's redis-server and to the proxy, in RESP2 and in RESP3, and
compares the replies byte by byte: scripted cases, broken streams, and random pipelines.

Usage: redis_differential.py COMMAND... (starts the proxy's server; {port} is replaced)
"""

import hashlib
import random
import re
import sys
import time

from harness.servers import Connection, encode, proxy_server, redis_server

BIG = "v" * 30_000

# How redis-py and phpredis give back a lock, and how redis-py extends it.
RELEASE = ('if redis.call("get",KEYS[1]) == ARGV[1] then return redis.call("del",KEYS[1]) '
           'else return 0 end')
COUNT_PRESENT = ("local exists = redis.call('EXISTS', KEYS[1])\nif (exists == 1) then\n"
                 "  return redis.call('INCRBY', KEYS[1], ARGV[1])\nelse return false end")
COUNT = "return redis.call('INCRBY', KEYS[1], ARGV[1])"
COUNT_DOWN = ('if redis.call("exists", KEYS[1]) == 1 then return redis.call("decrby", KEYS[1], '
              'ARGV[1]) else return "NEX" end')
ADD = "return redis.call('exists',KEYS[1])<1 and redis.call('setex',KEYS[1],ARGV[2],ARGV[1])"
IF_SAME = 'if redis.call("GET", KEYS[1]) == ARGV[1] then '
REPLACE = IF_SAME + 'redis.call("set", KEYS[1], ARGV[2]) return 1 else return 0 end'
EXPIRE = IF_SAME + 'redis.call("expire", KEYS[1], ARGV[2]) return 1 else return 0 end'
EACH = "for i, key in ipairs(KEYS) do "
SET_ALL = EACH + "redis.call('set', key, ARGV[1], 'PX', ARGV[2]) end return #KEYS"
LOCK_ALL = ("-- None may be there.\n" + EACH + "\n  if redis.call('exists', key) == 1 then\n"
            "    return 0 -- it is\n  end\nend\n" + SET_ALL)
EXTEND_ALL = EACH + "if redis.call('get', key) ~= ARGV[1] then return 0 end end " + SET_ALL
UNLOCK_ALL = ("local count = 0 " + EACH + "if redis.call('get', key) == ARGV[1] then "
              "redis.pcall('del', key) count = count + 1 end end return count --")
REMOVE = IF_SAME + 'return redis.call("DEL", KEYS[1]) end return 0'
EXTEND = """
        local token = redis.call('get', KEYS[1])
        if not token or token ~= ARGV[1] then
            return 0
        end
        local expiration = redis.call('pttl', KEYS[1])
        if not expiration then
            expiration = 0
        end
        if expiration < 0 then
            return 0
        end

        local newttl = ARGV[2]
        if ARGV[3] == "0" then
            newttl = ARGV[2] + expiration
        end
        redis.call('pexpire', KEYS[1], newttl)
        return 1
    """


def digest(script):
    return hashlib.sha1(script.encode()).hexdigest()


# Each case: commands in order, on one connection. A bytes entry is sent as it is.
CASES = {
    "ping": [["PING"], ["PING", "a b"], ["PING", "a", "b"], ["ECHO", "x"], ["ECHO"], ["echo", ""]],
    "select": [["SELECT", "0"], ["SELECT", "1"], ["SELECT", "x"], ["SELECT", "-1"], ["SELECT"],
               ["SELECT", "99999999999"], ["SELECT", "16"], ["SET", "k", "1"], ["SELECT", "15"],
               ["GET", "k"], ["SET", "", "e"], ["KEYS", "*"], ["FLUSHDB"], ["SELECT", "1"],
               ["DBSIZE"], ["MULTI"], ["SELECT", "0"], ["GET", "k"], ["EXEC"], ["GET", "k"]],
    "auth": [["AUTH", "p"], ["AUTH", "default", "p"], ["AUTH", "u", "p"], ["AUTH"],
             ["AUTH", "a", "b", "c"]],
    "hello": [["HELLO"], ["HELLO", "2"], ["HELLO", "4"], ["HELLO", "1"], ["HELLO", "x"],
              ["HELLO", "3", "SETNAME", "n"], ["CLIENT", "GETNAME"], ["HELLO", "2", "FOO"],
              ["HELLO", "2", "SETNAME"], ["HELLO", "2", "AUTH", "u", "p"],
              ["HELLO", "2", "AUTH", "default", "p"], ["HELLO", "2", "SETNAME", "a b"]],
    "client": [["CLIENT", "GETNAME"], ["CLIENT", "SETNAME", "n"], ["CLIENT", "GETNAME"],
               ["CLIENT", "SETNAME", "a b"], ["CLIENT", "SETNAME", ""], ["CLIENT", "GETNAME"],
               ["CLIENT"], ["CLIENT", "NOPE"], ["CLIENT", "SETNAME"], ["CLIENT", "ID", "x"],
               ["CLIENT", "NO-EVICT", "on"], ["CLIENT", "NO-EVICT", "x"],
               ["CLIENT", "LIST", "FOO"], ["CLIENT", "LIST", "TYPE", "x"],
               ["CLIENT", "LIST", "TYPE", "pubsub"], ["CLIENT", "LIST", "ID"],
               ["CLIENT", "LIST", "ID", "x"], ["CLIENT", "LIST", "ID", "-1", "123456789"],
               ["CLIENT", "HELP", "x"]],
    "client reply": [["CLIENT", "REPLY", "x"], ["CLIENT", "REPLY"], ["CLIENT", "REPLY", "SKIP"],
                     ["SET", "k", "1"], ["GET", "k"], ["CLIENT", "REPLY", "skip"],
                     ["CLIENT", "REPLY", "SKIP"], ["PING"], ["PING"], ["CLIENT", "REPLY", "OFF"],
                     ["SET", "k", "2"], ["NOPE"], ["CLIENT", "REPLY", "SKIP"], ["MULTI"],
                     ["INCR", "k"], ["PING"], ["EXEC"], ["CLIENT", "REPLY", "ON"], ["GET", "k"],
                     ["CLIENT", "REPLY", "SKIP"], ["CLIENT", "REPLY", "ON"], ["GET", "k"],
                     ["CLIENT", "REPLY", "SKIP"], b"*0\r\n", ["GET", "k"]],
    "config": [["CONFIG", "GET", "save"], ["CONFIG", "GET", "appendonly"],
               ["CONFIG", "GET", "timeout", "TIMEOUT"], ["CONFIG", "GET", "nope*"],
               ["CONFIG", "GET", "MAXMEMORY-POL*"], ["CONFIG"], ["CONFIG", "GET"],
               ["CONFIG", "NOPE", "x"], ["CONFIG", "HELP", "x"]],
    "config set": [["CONFIG", "SET", "hash-max-ziplist-value", "1kb", "save", ""],
                   ["CONFIG", "GET", "hash-max-listpack-value"],
                   ["CONFIG", "SET", "list-max-listpack-size", "7", "nope", "1"],
                   ["CONFIG", "SET", "list-max-listpack-size", "7", "activerehashing", "2"],
                   ["CONFIG", "GET", "list-max-ziplist-size"],
                   ["CONFIG", "SET", "list-compress-depth", "-1"],
                   ["CONFIG", "SET", "set-max-intset-entries", "x"],
                   ["CONFIG", "SET", "timeout", "0", "timeout", "0"],
                   ["CONFIG", "SET", "timeout", "0", "save"], ["CONFIG", "RESETSTAT"],
                   ["MULTI"], ["CONFIG", "SET", "maxmemory", "x"], ["SET", "k", "v"], ["EXEC"]],
    "administration": [["FUNCTION", "FLUSH"], ["FUNCTION", "FLUSH", "x"], ["FUNCTION", "LIST"],
                       ["FUNCTION", "LIST", "x"], ["FUNCTION", "LIST", "LIBRARYNAME"],
                       ["FUNCTION", "DELETE", "x"], ["ROLE"], ["MODULE", "LIST"],
                       ["LATENCY", "LATEST"], ["SLOWLOG", "GET", "0"], ["SLOWLOG", "GET", "-2"],
                       ["SLOWLOG", "GET", "1", "2"], ["SLOWLOG", "RESET"], ["TIME", "x"],
                       ["CLIENT", "KILL", "x"], ["CLIENT", "KILL", "ID", "0"],
                       ["CLIENT", "KILL", "TYPE", "x"], ["CLIENT", "KILL", "USER", "x"],
                       ["CLIENT", "KILL", "SKIPME", "x"], ["CLIENT", "KILL", "ID", "1", "ID"],
                       ["CLIENT", "KILL", "TYPE", "master"], ["MULTI"], ["SAVE"], ["EXEC"]],
    "command": [["COMMAND", "INFO", "nope"], ["COMMAND", "COUNT", "x"], ["COMMAND", "NOPE"],
                ["COMMAND", "DOCS", "nope"], ["COMMAND", "LIST", "x"],
                ["COMMAND", "LIST", "FILTERBY", "PATTERN"],
                ["COMMAND", "LIST", "FILTERBY", "x", "y"],
                ["COMMAND", "LIST", "FILTERBY", "MODULE", "m"],
                ["COMMAND", "LIST", "FILTERBY", "ACLCAT", "nope"],
                ["COMMAND", "LIST", "filterby", "pattern", "GE?"],
                ["COMMAND", "LIST", "FILTERBY", "PATTERN", "client|i[d]"]],
    "unknown": [["NOPE"], ["NOPE", "a", "b"], ["NOPE", "x" * 200, "y"], ["N" * 200, "a"],
                ["nope", "a\r\nb", "c"], ["", "a"], ["GE\0T", "a"], ["NOPE", "a\0b", "c"],
                ["NOPE"] + ["arg%d" % i for i in range(40)]],
    "arity": [["GET"], ["GET", "a", "b"], ["SET", "a"], ["MSET", "a"], ["MSET", "a", "1", "b"],
              ["MSETNX", "a", "1", "b"], ["INCRBY", "a"], ["DEL"], ["EXEC", "x"], ["MULTI", "x"],
              ["DBSIZE", "x"], ["FLUSHALL", "x"], ["FLUSHDB", "a", "b"], ["QUIT", "x"]],
    "strings": [["SET", "k", "v"], ["GET", "k"], ["GET", "none"], ["SETNX", "k", "w"],
                ["SETNX", "n", "w"], ["GETSET", "k", "x"], ["GETSET", "new", "x"], ["GETDEL", "k"],
                ["GETDEL", "k"], ["APPEND", "a", "12"], ["APPEND", "a", "34"], ["STRLEN", "a"],
                ["STRLEN", "none"], ["APPEND", "a", ""], ["DBSIZE"], ["SET", "e", ""],
                ["GET", "e"], ["STRLEN", "e"], ["EXISTS", "e", "none", "e"],
                ["SET", "b", b"\x00\r\n\xff"], ["GET", "b"], ["FLUSHDB", "SYNC"], ["DBSIZE"]],
    "large": [["SET", "k", BIG], ["GET", "k"], ["APPEND", "k", "tail"], ["STRLEN", "k"],
              ["GETRANGE", "k", "29998", "30001"], ["MGET", "k", "none", "k"],
              ["MULTI"], ["GET", "k"], ["STRLEN", "k"], ["EXEC"]],
    "set options": [["SET", "k", "1", "XX"], ["SET", "k", "1", "NX"], ["SET", "k", "2", "NX"],
                    ["SET", "k", "2", "xx"], ["SET", "k", "3", "GET"], ["SET", "n", "3", "GET"],
                    ["SET", "k", "4", "NX", "GET"], ["SET", "m", "4", "GET", "NX"],
                    ["SET", "z", "4", "XX", "GET"], ["GET", "z"], ["GET", "m"],
                    ["SET", "k", "4", "NX", "XX"], ["SET", "k", "5", "KEEPTTL"],
                    ["SET", "k", "5", "FOO"], ["SET", "k", "5", "EX"],
                    ["SET", "k", "5", "EX", "x"], ["SET", "k", "5", "EX", "0"],
                    ["SET", "k", "5", "EX", "-1"], ["SET", "k", "5", "EX", "1", "KEEPTTL"],
                    ["SET", "k", "5", "PX", "1", "EX", "1"], ["GET", "k"]],
    "keys": [["MSET", "a", "1", "b", "2", "a", "3"], ["MGET", "a", "b", "c"],
             ["MSETNX", "c", "1", "a", "2"], ["MGET", "a", "c"], ["MSETNX", "c", "1", "d", "2"],
             ["DEL", "a"], ["DEL", "a"], ["DEL", "b", "c", "x", "b"], ["EXISTS", "d"],
             ["MSET", "u", "1", "v", "2", "w", "3"], ["UNLINK", "u"], ["UNLINK", "u", "v", "w"],
             ["UNLINK"],
             ["EXISTS", "x"], ["EXISTS", "d", "d", "x"], ["FLUSHALL", "async"], ["DBSIZE"]],
    "expiry": [["SET", "k", "v", "EX", "100"], ["TTL", "k"], ["SET", "k", "w", "KEEPTTL"],
               ["TTL", "k"], ["APPEND", "k", "x"], ["TTL", "k"], ["SET", "k", "v"], ["TTL", "k"],
               ["PTTL", "k"], ["TTL", "none"], ["PTTL", "none"], ["EXPIRETIME", "none"],
               ["EXPIRETIME", "k"], ["SET", "k", "v", "PXAT", "9999999999999"], ["EXPIRETIME", "k"],
               ["PEXPIRETIME", "k"], ["PERSIST", "k"], ["PERSIST", "k"], ["PERSIST", "none"],
               ["SETEX", "k", "100", "s"], ["TTL", "k"], ["PSETEX", "k", "99999", "p"],
               ["TTL", "k"], ["GETSET", "k", "v"], ["TTL", "k"], ["SET", "k", "v", "EXAT", "1"],
               ["GET", "k"], ["SET", "k", "v", "PXAT", "1", "GET"], ["EXISTS", "k"], ["TTL", "k"],
               ["SET", "k", "v", "ex", "5", "EX", "100"], ["TTL", "k"],
               ["SET", "k", "v", "EX", "100", "NX"], ["SET", "k", "v", "EX", "200", "XX"],
               ["TTL", "k"], ["MSET", "k", "v"], ["TTL", "k"]],
    "expire": [["EXPIRE", "none", "10"], ["SET", "k", "v"], ["EXPIRE", "k", "100"], ["TTL", "k"],
               ["EXPIRE", "k", "50", "NX"], ["EXPIRE", "k", "50", "GT"], ["TTL", "k"],
               ["EXPIRE", "k", "200", "gt"], ["EXPIRE", "k", "300", "LT"], ["TTL", "k"],
               ["PEXPIRE", "k", "99999", "LT", "XX"], ["TTL", "k"], ["PERSIST", "k"],
               ["EXPIRE", "k", "10", "XX"], ["EXPIRE", "k", "10", "GT"],
               ["EXPIRE", "k", "99", "LT"], ["TTL", "k"], ["EXPIREAT", "k", "9999999999"],
               ["PEXPIRETIME", "k"], ["PEXPIREAT", "k", "9999999999999"], ["PEXPIRETIME", "k"],
               ["EXPIRE", "k", "-1"], ["GET", "k"], ["SET", "k", "v"], ["EXPIRE", "k", "0"],
               ["EXISTS", "k"], ["SET", "k", "v"], ["EXPIREAT", "k", "1"], ["GET", "k"],
               ["SET", "k", "v"], ["PEXPIREAT", "k", "0"], ["GET", "k"], ["SET", "k", "v"],
               ["PEXPIREAT", "k", "-5"], ["EXISTS", "k"]],
    "getex": [["GETEX", "none"], ["SET", "k", "v", "EX", "100"], ["GETEX", "k"], ["TTL", "k"],
              ["GETEX", "k", "EX", "50"], ["TTL", "k"], ["GETEX", "k", "PERSIST"], ["TTL", "k"],
              ["GETEX", "k", "PXAT", "9999999999999"], ["PEXPIRETIME", "k"],
              ["GETEX", "k", "EXAT", "1"], ["GET", "k"], ["GETEX", "k", "PERSIST"]],
    "expiry errors": [["SET", "k", "v"], ["SETEX", "k", "0", "v"], ["SETEX", "k", "-1", "v"],
                      ["SETEX", "k", "x", "v"], ["SETEX", "k", "1"], ["PSETEX", "k", "0", "v"],
                      ["SETEX", "k", "9223372036854776", "v"],
                      ["PSETEX", "k", "9223372036854775807", "v"],
                      ["SET", "k", "v", "PXAT", "0"], ["SET", "k", "v", "EXAT", "-1"],
                      ["SET", "k", "v", "EX", "9223372036854775807"],
                      ["SET", "k", "v", "EX", "10", "PERSIST"], ["SET", "k", "v", "PX"],
                      ["EXPIRE", "k"], ["EXPIRE", "k", "x"], ["EXPIRE", "k", "1", "FOO"],
                      ["EXPIRE", "k", "x", "FOO"], ["EXPIRE", "k", "1", "NX", "XX"],
                      ["EXPIRE", "k", "1", "NX", "GT"], ["EXPIRE", "k", "1", "GT", "LT"],
                      ["EXPIRE", "k", "9223372036854775807"],
                      ["PEXPIRE", "k", "9223372036854775807"],
                      ["EXPIREAT", "k", "-9223372036854775808"], ["TTL"], ["TTL", "k", "x"],
                      ["GETEX", "k", "EX"], ["GETEX", "k", "EX", "0"], ["GETEX", "k", "EX", "x"],
                      ["GETEX", "k", "NX"], ["GETEX", "k", "PERSIST", "EX", "1"],
                      ["GETEX", "k", "KEEPTTL"], ["GETEX", "k", "EX", "1", "PX", "1"],
                      ["TTL", "k"]],
    "expiry in multi": [["MULTI"], ["SET", "k", "v", "EX", "100"], ["TTL", "k"],
                        ["EXPIRE", "k", "-1"], ["GET", "k"], ["TTL", "k"], ["SETEX", "k", "0", "v"],
                        ["GETEX", "k", "EX", "1"], ["PERSIST", "k"], ["EXEC"]],
    "key names": [["SET", "k", "v"], ["TYPE", "k"], ["TYPE", "none"], ["TOUCH", "k", "none", "k"],
                  ["SCAN", "0"], ["SCAN", "0", "MATCH", "x*"], ["SCAN", "0", "TYPE", "string"],
                  ["SCAN", "0", "type", "hash"], ["SCAN", "0", "COUNT", "100", "MATCH", "[k]"],
                  ["SCAN", "x"], ["SCAN", "-"], ["SCAN", "0", "COUNT", "0"],
                  ["SCAN", "0", "COUNT", "x"], ["SCAN", "0", "FOO"], ["SCAN", "0", "COUNT"],
                  ["KEYS", "*"], ["KEYS", "x"], ["KEYS"], ["RANDOMKEY"], ["RENAME", "k", "l"],
                  ["GET", "l"], ["RENAME", "k", "l"], ["RENAME", "l", "l"], ["RENAMENX", "l", "l"],
                  ["SET", "m", "w", "EX", "100"], ["RENAMENX", "l", "m"], ["RENAMENX", "l", "n"],
                  ["RENAMENX", "l", "n"], ["RENAME", "m", "n"], ["TTL", "n"], ["GET", "n"],
                  ["COPY", "n", "o"], ["TTL", "o"], ["COPY", "n", "o"], ["SET", "n", "x"],
                  ["COPY", "n", "o", "REPLACE"], ["GET", "o"], ["TTL", "o"], ["COPY", "x", "y"],
                  ["COPY", "n", "n"], ["COPY", "n", "o", "DB", "0", "replace"],
                  ["COPY", "n", "o", "DB", "16"], ["COPY", "n", "o", "DB", "x"],
                  ["COPY", "n", "o", "DB"], ["COPY", "n", "o", "FOO"], ["FLUSHALL"], ["RANDOMKEY"],
                  ["KEYS", "*"], ["SCAN", "0"]],
    "patterns": [["SET", "k", "v"], ["KEYS", ""], ["SCAN", "0", "MATCH", ""],
                 ["SCAN", "0", "MATCH", "*", "MATCH", ""], ["SCAN", "0", "MATCH", "", "MATCH", "*"],
                 ["SCAN", "0", "TYPE", "hash", "TYPE", "string"], ["SCAN", "0", "TYPE", ""],
                 *(["KEYS", pattern] for pattern in (
                     "[]", "[^]", "[", "[k", "[^", "k[", "\\k", "k\\", "**", "?*", "??", "[z-a]"))],
    "floats": [["INCRBYFLOAT", "n", "10.5"], ["INCRBYFLOAT", "n", "0.1"],
               ["INCRBYFLOAT", "n", "-5"], ["SET", "n", "0.5"],
               ["INCRBYFLOAT", "n", "5.0e3"], ["GET", "n"],
               ["INCRBYFLOAT", "n", "x"], ["INCRBYFLOAT", "n", ""], ["INCRBYFLOAT", "n", " 1"],
               ["SET", "s", "abc"], ["INCRBYFLOAT", "s", "1"], ["SET", "s", "3.0"],
               ["INCRBYFLOAT", "s", "1.0e0"], ["INCR", "s"], ["INCRBYFLOAT", "s", "-4"],
               ["INCRBYFLOAT", "s", "nan"], ["INCRBYFLOAT", "s", "1234567.125"]],
    "bits": [["SETBIT", "b", "7", "1"], ["SETBIT", "b", "7", "0"], ["GET", "b"],
             ["SETBIT", "b", "100", "1"], ["STRLEN", "b"], ["GETBIT", "b", "100"],
             ["GETBIT", "b", "99"], ["GETBIT", "b", "5000"], ["GETBIT", "none", "0"],
             ["SETBIT", "b", "-1", "1"], ["SETBIT", "b", "x", "1"], ["SETBIT", "b", "1", "2"],
             ["SETBIT", "b", "4294967296", "1"], ["GETBIT", "b", "-1"], ["SET", "b", "foobar"],
             ["BITCOUNT", "b"], ["BITCOUNT", "b", "0", "0"], ["BITCOUNT", "b", "1", "1"],
             ["BITCOUNT", "b", "5", "30", "BIT"], ["BITCOUNT", "b", "-2", "-1", "byte"],
             ["BITCOUNT", "b", "0"], ["BITCOUNT", "b", "0", "x"], ["BITCOUNT", "b", "0", "1", "x"],
             ["BITCOUNT", "none"], ["BITCOUNT", "b", "5", "2"]],
    "watch": [["WATCH", "k"], ["MULTI"], ["SET", "k", "1"], ["EXEC"], ["WATCH", "k", "l"],
              ["SET", "k", "2"], ["MULTI"], ["SET", "k", "3"], ["EXEC"], ["GET", "k"],
              ["MULTI"], ["SET", "k", "4"], ["EXEC"], ["WATCH", "k"], ["SET", "k", "5"],
              ["UNWATCH"], ["MULTI"], ["GET", "k"], ["EXEC"], ["WATCH", "k"], ["SET", "k", "5"],
              ["MULTI"], ["DISCARD"], ["MULTI"], ["GET", "k"], ["EXEC"], ["WATCH", "k"],
              ["WATCH", "m"], ["DEL", "k"], ["MULTI"], ["EXEC"], ["WATCH", "k"], ["MULTI"],
              ["WATCH", "k"], ["PING"], ["UNWATCH"], ["EXEC"], ["WATCH"], ["UNWATCH", "x"],
              ["WATCH", "k"], ["SET", "k", "1"], ["MULTI"], ["NOPE"], ["EXEC"], ["MULTI"],
              ["GET", "k"], ["EXEC"], ["WATCH", "k"], ["FLUSHALL"], ["MULTI"], ["PING"], ["EXEC"]],
    "watch without a change": [
        ["SADD", "k", "a"], ["WATCH", "k"], ["SADD", "k", "a"], ["SREM", "k", "b"], ["MULTI"],
        ["DEL", "k"], ["EXEC"], ["ZADD", "k", "1", "a"], ["WATCH", "k"], ["ZADD", "k", "1", "a"],
        ["ZREM", "k", "b"], ["MULTI"], ["DEL", "k"], ["EXEC"], ["HSET", "k", "a", "1"],
        ["WATCH", "k"], ["HSETNX", "k", "a", "2"], ["HDEL", "k", "b"], ["MULTI"], ["DEL", "k"],
        ["EXEC"], ["RPUSH", "k", "a"], ["WATCH", "k"], ["LREM", "k", "0", "b"], ["MULTI"],
        ["DEL", "k"], ["EXEC"]],
    "locks": [["SET", "l", "t", "PX", "90000"], ["EVAL", RELEASE, "1", "l", "x"], ["GET", "l"],
              ["SCRIPT", "FLUSH"], ["EVALSHA", digest(RELEASE), "1", "l", "t"],
              ["SCRIPT", "EXISTS", digest(RELEASE), "x"], ["SCRIPT", "LOAD", RELEASE],
              ["SCRIPT", "EXISTS", digest(RELEASE)], ["EVALSHA", digest(RELEASE), "1", "l", "t"],
              ["GET", "l"], ["EVALSHA", digest(RELEASE).upper(), "1", "l", "t"],
              ["SET", "l", "t", "PX", "90000"], ["EVAL", EXTEND, "1", "l", "t", "90000", "0"],
              ["TTL", "l"], ["EVAL", EXTEND, "1", "l", "t", "50000", "1"], ["TTL", "l"],
              ["EVAL", EXTEND, "1", "l", "x", "50000", "1"],
              ["EVAL", EXTEND, "1", "none", "t", "50000", "1"], ["PERSIST", "l"],
              ["EVAL", EXTEND, "1", "l", "t", "50000", "0"], ["TTL", "l"], ["MULTI"],
              ["EVAL", RELEASE, "1", "l", "t"], ["EXEC"], ["EXISTS", "l"], ["SCRIPT"],
              ["SCRIPT", "NOPE"], ["SCRIPT", "FLUSH", "x"], ["EVAL", RELEASE], ["EVALSHA", "x"]],
    "counting scripts": [["EVAL", COUNT_PRESENT, "1", "n", "2"],
                         ["EVAL", COUNT_DOWN, "1", "n", "2"],
                         ["EVAL", COUNT, "1", "n", "3"], ["EXPIRE", "n", "500"],
                         ["EVAL", COUNT_PRESENT, "1", "n", "-5"], ["TTL", "n"],
                         ["EVALSHA", digest(COUNT_PRESENT), "1", "n", "1"], ["MULTI"],
                         ["EVAL", COUNT_PRESENT, "1", "none", "2"], ["EVAL", COUNT, "1", "n", "2"],
                         ["EVAL", COUNT_DOWN, "1", "none", "2"],
                         ["EVAL", COUNT_DOWN, "1", "n", "2"], ["EXEC"], ["GET", "n"],
                         ["EXISTS", "none"]],
    "cache scripts": [["EVAL", ADD, "1", "k", "v", "90"], ["EVAL", ADD, "1", "k", "w", "90"],
                      ["TTL", "k"], ["EVAL", REPLACE, "1", "k", "w", "x"], ["TTL", "k"],
                      ["EVAL", REPLACE, "1", "k", "v", "x"], ["TTL", "k"], ["GET", "k"],
                      ["EVAL", REPLACE, "1", "none", "v", "x"],
                      ["EVAL", EXPIRE, "1", "k", "v", "9"], ["EVAL", EXPIRE, "1", "k", "x", "90"],
                      ["TTL", "k"], ["MULTI"],
                      ["EVAL", REMOVE, "1", "k", "v"], ["EVAL", ADD, "1", "k", "w", "90"],
                      ["EVAL", REMOVE, "1", "k", "x"], ["EVAL", ADD, "1", "k", "w", "90"], ["EXEC"],
                      ["EXISTS", "k"], ["EVAL", EXPIRE, "1", "k", "w", "-1"], ["EXISTS", "k"]],
    "locks in loops": [["EVAL", LOCK_ALL, "1", "l", "t", "90000"],
                       ["EVAL", LOCK_ALL, "1", "l", "u", "90000"], ["TTL", "l"],
                       ["EVAL", EXTEND_ALL, "1", "l", "u", "50000"],
                       ["EVALSHA", digest(LOCK_ALL), "1", "l", "u", "50000"],
                       ["EVAL", EXTEND_ALL, "1", "l", "t", "50000"], ["TTL", "l"],
                       ["EVAL", UNLOCK_ALL, "1", "l", "u"], ["EVAL", UNLOCK_ALL, "1", "l", "t"],
                       ["EVAL", UNLOCK_ALL, "1", "l", "t"], ["EXISTS", "l"]],
    "wait": [["WAIT", "0", "x"], ["WAIT", "x", "0"], ["WAIT", "0", "-1"], ["WAIT", "0"]],
    "numbers": [["INCR", "n"], ["INCRBY", "n", "41"], ["DECR", "n"], ["DECRBY", "n", "50"],
                ["GET", "n"], ["INCRBY", "n", "x"], ["INCRBY", "n", "1.5"], ["INCRBY", "n", " 1"],
                ["INCRBY", "n", "9223372036854775808"], ["SET", "s", "abc"], ["INCR", "s"],
                ["SET", "m", "9223372036854775807"], ["INCR", "m"], ["INCRBY", "m", "-1"],
                ["SET", "m", "-9223372036854775808"], ["DECR", "m"], ["INCR", "m"],
                ["DECRBY", "m", "-9223372036854775808"], ["SET", "w", " 1"], ["INCR", "w"],
                ["SET", "w", "01"], ["INCR", "w"], ["SET", "w", "-0"], ["INCR", "w"],
                ["SET", "w", ""], ["INCR", "w"], ["SET", "w", "+1"], ["INCR", "w"]],
    "ranges": [["SET", "k", "Hello World"], ["SETRANGE", "k", "6", "Redis"], ["GET", "k"],
               ["SETRANGE", "k", "-1", "x"], ["SETRANGE", "k", "x", "x"],
               ["SETRANGE", "pad", "5", "x"], ["GET", "pad"], ["SETRANGE", "none", "3", ""],
               ["SETRANGE", "none", "0", ""], ["EXISTS", "none"], ["SETRANGE", "k", "3", ""],
               ["GETRANGE", "k", "0", "3"], ["GETRANGE", "k", "-3", "-1"],
               ["GETRANGE", "k", "0", "-1"], ["GETRANGE", "k", "10", "100"],
               ["GETRANGE", "k", "5", "3"], ["GETRANGE", "k", "-100", "2"],
               ["GETRANGE", "k", "-1", "-3"], ["GETRANGE", "k", "-100", "-99"],
               ["GETRANGE", "k", "-100", "-100"], ["GETRANGE", "none", "0", "-1"],
               ["GETRANGE", "k", "x", "1"], ["GETRANGE", "k", "0", "x"],
               ["GETRANGE", "k", "9223372036854775807", "9223372036854775807"]],
    "multi": [["MULTI"], ["SET", "a", "1"], ["INCR", "a"], ["GET", "none"], ["PING"],
              ["ECHO", "e"], ["EXEC"], ["GET", "a"], ["EXEC"], ["DISCARD"], ["MULTI"], ["EXEC"],
              ["MULTI"], ["MULTI"], ["SET", "b", "1"], ["EXEC"], ["MULTI"], ["SET", "c", "1"],
              ["DISCARD"], ["GET", "c"], ["MULTI"], ["PING"], ["PING", "x"], ["EXEC"]],
    "multi aborted": [["MULTI"], ["SET", "a", "1"], ["NOPE"], ["EXEC"], ["GET", "a"], ["MULTI"],
                      ["GET"], ["SET", "a", "1"], ["EXEC"], ["GET", "a"], ["MULTI"],
                      ["CLIENT", "NOPE"], ["EXEC"], ["MULTI"], ["EXEC", "x"], ["EXEC"],
                      ["MULTI"], ["NOPE"], ["DISCARD"], ["SET", "a", "2"], ["GET", "a"]],
    "hello in multi": [["MULTI"], ["HELLO", "3"], ["GET", "none"], ["SET", "k", "v"], ["EXEC"],
                       ["GET", "none"], ["MULTI"], ["HELLO", "2"], ["PING"], ["EXEC"],
                       ["GET", "none"], ["MULTI"], ["HELLO", "9"], ["EXEC"]],
    "state in multi": [["MULTI"], ["CLIENT", "SETNAME", "n"], ["INCR", "k"], ["EXEC"],
                       ["CLIENT", "GETNAME"]],
    "multi errors inside": [["SET", "s", "abc"], ["MULTI"], ["SET", "a", "1", "FOO"], ["INCR", "s"],
                            ["SET", "b", "2"], ["MSET", "x", "1", "y"], ["DECRBY", "a", "x"],
                            ["SELECT", "16"], ["PING", "a", "b"], ["EXEC"], ["MGET", "a", "b"]],
    "multi of everything": [["MULTI"], ["SET", "k", "5"], ["SETNX", "k", "1"],
                            ["GETSET", "k", "6"], ["APPEND", "k", "7"], ["STRLEN", "k"],
                            ["INCR", "k"], ["DECRBY", "k", "8"], ["MSET", "a", "1", "b", "2"],
                            ["MGET", "a", "z", "b"], ["MSETNX", "a", "1"], ["EXISTS", "a", "b"],
                            ["SETRANGE", "a", "2", "x"], ["GETRANGE", "a", "0", "0"],
                            ["DEL", "a"], ["DEL", "a", "b"], ["GETDEL", "k"], ["DBSIZE"],
                            ["SET", "k", "v", "NX", "GET"], ["FLUSHALL"], ["CONFIG", "GET", "save"],
                            ["CLIENT", "GETNAME"], ["EXEC"]],
    "quit": [["SET", "a", "1"], ["QUIT"], ["GET", "a"]],
    "quit in multi": [["MULTI"], ["SET", "a", "1"], ["QUIT"]],
    "empty pattern": [["SET", "", "v"], ["SET", "k", "v"], ["KEYS", ""], ["KEYS", "[]"]],
    "negative zero": [["ZADD", "z", "-0", "a"], ["ZSCORE", "z", "a"],
                      ["ZUNIONSTORE", "z", "1", "z", "WEIGHTS", "-1"], ["ZPOPMIN", "z"]],
    "inline": [b"PING\r\n", b"SET k \"a b\"\n", b"  GET   k  \r\n", b"\r\n", b"ECHO 'x\\'y'\r\n",
               b"ECHO \"\\x41\\n\\q\"\r\n", b"get\r\n", b"ECHO \"\"\r\n", b"*0\r\n", b"*-1\r\n",
               b"MULTI\r\nSET x 1\r\nEXEC\r\n", b"ECHO a\"b c\"\r\n", b"ECHO \x0bx\x0c\r\n"],
}

# Each ends with the server closing the connection.
BROKEN = [
    b"*x\r\n", b"*3000000000\r\n", b"*1\r\n+PING\r\n", b"*1\r\n$x\r\n", b"*1\r\n$-1\r\n",
    b"*1\r\n$600000000\r\n", b"*01\r\n", b"*2\r\n$4\r\nECHO\r\n:1\r\n", b"ECHO \"open\r\n",
    b"ECHO \"a\"b\r\n", b"ECHO 'a\r\n", b"*\r\n", b"*1\r\n$\r\n", b"*1 \r\n",
    b"*1\r\n$4 \r\nPING\r\n",
    encode("SET", "a", "1") + b"*1\r\n!\r\n", b"*9223372036854775808\r\n",
    b"POST / HTTP/1.1\r\nHost: localhost:6379\r\n\r\nSET a 1\r\n", b"post /\r\nPING\r\n",
    b"GET / HTTP/1.1\r\nHost: localhost:6379\r\n\r\nPING\r\n", encode("HOST:", "x"),
    encode("MULTI") + encode("POST"),
]


def masked(data):
    """Without what must differ: connection ids and the version."""
    data = re.sub(rb"version\r\n\$\d\r\n7\.[\d.]+", b"version #", data)
    return re.sub(rb"(\$2\r\nid\r\n):\d+", rb"\1:#", data)


def conversation(port, protocol, commands, piece):
    """All replies to `commands`, sent in pieces of so many bytes (0: at once)."""
    with Connection(port) as connection:
        if protocol == 3:
            connection.call("HELLO", "3")
        connection.call("FLUSHALL")
        stream = b"".join(c if isinstance(c, bytes) else encode(*c) for c in commands)
        # Without DISCARD, a transaction still open would queue the end.
        stream += encode("DISCARD") + encode("ECHO", "the end")
        for at in range(0, len(stream), piece or len(stream)):
            try:
                connection.send(stream[at:at + (piece or len(stream))])
            except OSError:
                break  # closed, as the case may want
        data = b""
        while not data.endswith(b"$7\r\nthe end\r\n"):
            reply = connection.reply()
            if not reply:
                break
            data += reply
        return masked(data)


def prompt_conversation(port, protocol, commands, piece):
    """TTL rounds to seconds: a conversation that asks for one is held again if it took half."""
    for _ in range(10 if any(command[:1] == ["TTL"] for command in commands) else 1):
        begun = time.monotonic()
        replies = conversation(port, protocol, commands, piece)
        if time.monotonic() - begun < 0.45:
            break
    return replies


def broken_conversation(port, stream):
    with Connection(port) as connection:
        connection.send(stream)
        return connection.until_closed()


def random_command(rng):
    key = lambda: rng.choice("abcdef")
    value = lambda: rng.choice(["", "0", "1", "-7", "9223372036854775807", "text", "x" * 300,
                                rng.randbytes(rng.randrange(1, 40))])
    number = lambda: rng.choice(["0", "1", "-1", "5", "-100", "100", "9223372036854775807", "x"])
    return rng.choice([
        lambda: ["GET", key()], lambda: ["SET", key(), value()],
        lambda: ["SET", key(), value()] + rng.sample(["NX", "XX", "GET", "KEEPTTL"],
                                                     rng.randrange(3)),
        lambda: ["SETNX", key(), value()], lambda: ["GETSET", key(), value()],
        lambda: ["GETDEL", key()], lambda: ["DEL"] + [key() for _ in range(rng.randrange(1, 4))],
        lambda: ["EXISTS"] + [key() for _ in range(rng.randrange(1, 4))],
        lambda: ["MGET"] + [key() for _ in range(rng.randrange(1, 4))],
        lambda: ["MSET"] + [w for _ in range(rng.randrange(1, 4)) for w in (key(), value())],
        lambda: ["MSETNX"] + [w for _ in range(rng.randrange(1, 3)) for w in (key(), value())],
        lambda: ["INCR", key()], lambda: ["DECR", key()], lambda: ["INCRBY", key(), number()],
        lambda: ["DECRBY", key(), number()], lambda: ["APPEND", key(), value()],
        lambda: ["STRLEN", key()], lambda: ["SETRANGE", key(), rng.choice("0159"), value()],
        lambda: ["GETRANGE", key(), number(), number()], lambda: ["DBSIZE"], lambda: ["PING"],
        lambda: ["EXPIRE", key(), rng.choice(["100", "200", "-1", "0"])] +
                rng.sample(["NX", "XX"], rng.randrange(2)),
        # Never the same as before: the later one is then greater by what passed in between.
        lambda: ["EXPIRE", key(), rng.randrange(1_000, 1_000_000), rng.choice(["GT", "LT"])],
        lambda: ["SET", key(), value(), "EX", rng.choice(["100", "200"])],
        lambda: ["TTL", key()], lambda: ["TTL", key()], lambda: ["PERSIST", key()],
        lambda: ["GETEX", key()] + rng.choice([[], ["PERSIST"], ["EX", "300"], ["PXAT", "1"]]),
        lambda: ["RENAME", key(), key()], lambda: ["RENAMENX", key(), key()],
        lambda: ["COPY", key(), key()] + rng.sample(["REPLACE"], rng.randrange(2)),
        lambda: ["INCRBYFLOAT", "sum", rng.choice(["2", "-1", "0.5", "x"])],
        lambda: ["SETBIT", key(), rng.choice(["0", "9", "300"]), rng.choice("01")],
        lambda: ["GETBIT", key(), rng.choice(["0", "9", "300"])],
        lambda: ["BITCOUNT", key(), rng.choice("013"), "-1", rng.choice(["BIT", "BYTE"])],
        lambda: ["TYPE", key()], lambda: ["WATCH", key()], lambda: ["UNWATCH"],
        lambda: ["MULTI"], lambda: ["EXEC"], lambda: ["EXEC"], lambda: ["DISCARD"],
        lambda: ["ECHO", value()], lambda: ["NOPE", key()], lambda: ["GET"],
    ])()


def kept_together(commands):
    """The same with a common tag in what may be a key, so that one partition has them all, and
    without DBSIZE, which no transaction that depends on a key may ask all partitions for."""
    def tagged(word):
        short = isinstance(word, str) and re.fullmatch("[a-z]|sum|none", word)
        return "{t}" + word if short else word
    return [c if isinstance(c, bytes) else ["PING"] if c == ["DBSIZE"] else
            c[:1] + [tagged(w) for w in c[1:]] for c in commands]


def answers_of(proxy, redis, protocol, commands, pieces):
    """Of both. What the proxy refuses because its cluster keeps keys apart is asked again with keys
    that it keeps together."""
    def both(asked):
        return [prompt_conversation(server.port, protocol, asked, piece)
                for server, piece in zip((proxy, redis), pieces)]
    answers = both(commands)
    return both(kept_together(commands)) if b"CROSSSLOT" in answers[0] else answers


def scanned(connection, *options):
    """All keys that a whole scan returns, in the order of their names."""
    keys, cursor = [], b"0"
    while True:
        words = connection.call("SCAN", cursor, *options).split(b"\r\n")
        cursor = words[2]
        keys += words[5::2]
        if cursor == b"0":
            return sorted(keys)


def conversation_of_two(port):
    """What one client sees of another's changes, of keys that expire, and of many keys. Those that
    one transaction concerns are kept in one partition, if there are several."""
    answers = []
    with Connection(port) as one, Connection(port) as other:
        one.call("FLUSHALL")
        for change in (["SET", "{t}k", "0"], ["DEL", "{t}k"], ["EXPIRE", "{t}k", "100"],
                       ["GET", "{t}k"], ["SET", "{t}l", "0"], ["FLUSHDB"]):
            one.call("SET", "{t}k", "1")
            one.call("WATCH", "{t}k", "{t}m")
            other.call(*change)
            one.call("MULTI")
            one.call("INCR", "{t}k")
            answers.append(one.call("EXEC"))
        for how in (["PX", "20"], ["PXAT", str(int(time.time() * 1000) + 20)]):
            one.call("SET", "{t}k", "v", *how)
            for lasts_ms in (20, 200, 2_000, 10_000):  # it is to expire while it is watched
                one.call("SET", "{t}watched", "v", "PX", lasts_ms)
                one.call("WATCH", "{t}watched")
                if one.call("EXISTS", "{t}watched") == b":1\r\n":
                    break
                one.call("UNWATCH")
            deadline = time.monotonic() + 20
            while other.call("EXISTS", "{t}k", "{t}watched") != b":0\r\n":
                if time.monotonic() > deadline:
                    return [b"a key does not expire"]
            answers += [one.call(*words) for words in (["GET", "{t}k"], ["TTL", "{t}k"], ["DBSIZE"],
                                                       ["SET", "{t}k", "w", "NX"], ["TTL", "{t}k"],
                                                       ["MULTI"], ["GET", "{t}k"], ["EXEC"])]
        one.call("FLUSHALL")
        for at in range(0, 3000, 500):
            pairs = [word for i in range(at, at + 500) for word in (f"key:{i}", "v")]
            answers.append(one.call("MSET", *pairs))
        for options in ([], ["COUNT", "1000"], ["MATCH", "key:1*"],
                        ["MATCH", "*[05]", "COUNT", "7"]):
            answers.append(scanned(other, *options))
        answers.append(sorted(other.call("KEYS", "key:*9").split(b"\r\n")[2::2]))
        one.call("FLUSHALL")
    return answers


def names_in(port, *filter_):
    with Connection(port) as connection:
        return set(connection.call("COMMAND", "LIST", *filter_).split(b"\r\n")[2::2])


def categories_differ(ours, theirs):
    """Of the commands that both know, each category must name the same."""
    shared = names_in(ours) & names_in(theirs)
    differing = []
    for category in ("keyspace", "read", "write", "string", "admin", "fast", "slow", "dangerous",
                     "connection", "transaction", "bitmap"):
        named = [names_in(port, "FILTERBY", "ACLCAT", category) & shared for port in (ours, theirs)]
        if not named[1] or named[0] != named[1]:
            differing.append(f"{category}: {named[0] ^ named[1]}")
    return differing


def compare(name, ours, theirs, told):
    if ours == theirs:
        return True
    at = next((i for i, (a, b) in enumerate(zip(ours, theirs)) if a != b),
              min(len(ours), len(theirs)))
    around = slice(max(at - 150, 0), at + 150)
    print(f"{name}: differs at byte {at}\n  redis {theirs[around]!r}\n  proxy {ours[around]!r}\n"
          f"  {told}")
    return False


def main():
    rng = random.Random(7)
    checks, good = 0, 0
    with redis_server() as redis, proxy_server(sys.argv[1:]) as proxy:
        for protocol in (2, 3):
            for name, commands in CASES.items():
                for piece in (0, 1, 7) if name != "large" else (0, 997):
                    checks += 1
                    answers = answers_of(proxy, redis, protocol, commands, (piece, piece))
                    good += compare(f"{name} (RESP{protocol}, pieces of {piece})", *answers, "")
            for run in range(20):
                commands = [random_command(rng) for _ in range(300)]
                checks += 1
                answers = answers_of(proxy, redis, protocol, commands,
                                     rng.choices((0, 50, 1000), k=2))
                good += compare(f"random pipeline {run} (RESP{protocol})", *answers, commands)
        checks += 1
        answers = [conversation_of_two(server.port) for server in (proxy, redis)]
        good += answers[0] == answers[1]
        for ours, theirs in zip(*answers):
            if ours != theirs:
                print(f"two clients:\n  redis {theirs!r:.500}\n  proxy {ours!r:.500}")
        for stream in BROKEN:
            checks += 1
            answers = [broken_conversation(server.port, stream) for server in (proxy, redis)]
            good += compare(f"broken stream {stream!r}", *answers, "")
        checks += 1
        differing = categories_differ(proxy.port, redis.port)
        good += not differing
        if differing:
            print("categories differ:", *differing, sep="\n  ")
    print(f"{good} of {checks} conversations equal")
    sys.exit(0 if good == checks else 1)


if __name__ == "__main__":
    main()
