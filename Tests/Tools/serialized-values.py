#!/usr/bin/python3
"""Generates Tests/DistCoreTests/Documents/serialized-values.txt with the real serialisers.

Needs django, cachelib, msgpack, pydantic, python-dateutil and pytz from PyPI, and Debian's php-cli,
php-igbinary, ruby-activesupport and default-jdk-headless. Prints one case per line as three fields
separated by tabs: the writer, the value in hexadecimal, and the expected JSON, which is written by
hand below and in SerializedValues.java.
"""
import collections
import datetime as dt
import decimal
import enum
import pathlib
import pickle
import subprocess
import uuid
import zoneinfo

import cachelib.serializers
import dateutil.tz
import django.conf
import msgpack
import pydantic
import pytz


def case(writer, value, expected):
    print(writer, value.hex(), expected, sep="\t")


class Account:
    def __init__(self):
        self.email, self.owner = "ada@example.org", self


class Point:
    __slots__ = ["x"]

    def __init__(self):
        self.x = 1


class Plan(enum.Enum):
    PRO = "pro"


class Tags(list):
    pass


class Settings(dict):
    pass


class Address(str):
    pass


class Mars(dt.tzinfo):
    pass


class Signup(pydantic.BaseModel, extra="allow"):
    joined: dt.datetime
    _token: str = "t"


def owned(value):
    value.owner = "ada"
    return value


def team():
    """Returns the members of a team, which lists them in the opposite order."""
    whole = {"name": "red", "members": []}
    members = [{"email": f"{name}@example.org", "team": whole} for name in ("ada", "bob")]
    whole["members"] += reversed(members)
    return members


Pair = collections.namedtuple("Pair", "a b")
SHARED = ["x"]
TIME = dt.datetime(2026, 1, 2, 3, 4, 5)
PICKLES = [
    ({"a": [None, True, -1, 4711, 1.5, "Zoë\n\\😀"]}, r'{"a":[null,true,-1,4711,1.5,"Zoë\n\\😀"]}'),
    ([2**64, -2**64, float("nan"), b"", b"text", b"\xff\x00", bytearray(b"a")],
     '[18446744073709551616,-18446744073709551616,"NaN","","text","/wA=","a"]'),
    ({1: SHARED, None: SHARED, (1, "a"): {2}}, r'{"1":["x"],"null":["x"],"[1,\"a\"]":[2]}'),
    (Account(), '{"email":"ada@example.org","owner":"[Circular]"}'),
    ([Plan.PRO, Pair(1, 2), Tags([3]), collections.OrderedDict(a=1), collections.deque([4]),
      collections.defaultdict(list)], '["pro",[1,2],[3],{"a":1},[4],{}]'),
    ([decimal.Decimal("19.90"), uuid.UUID(int=2**127 + 10), dt.timedelta(1, 1.5)],
     '[19.90,"80000000-0000-0000-0000-00000000000a",86401.5]'),
    ([TIME.date(), TIME.time(), TIME.replace(microsecond=60, tzinfo=dt.timezone.utc),
      pytz.timezone("America/Lima").localize(TIME),
      TIME.replace(tzinfo=zoneinfo.ZoneInfo("Europe/Paris"))],
     '["2026-01-02","03:04:05","2026-01-02T03:04:05.000060Z","2026-01-02T03:04:05-05:00",'
     '"2026-01-02T03:04:05[Europe/Paris]"]'),
    ([TIME.replace(tzinfo=zone) for zone in
      [dateutil.tz.tzoffset(None, 7200), dateutil.tz.UTC, pytz.FixedOffset(-90), Mars(),
       dt.timezone(dt.timedelta(seconds=561))]],
     '["2026-01-02T03:04:05+02:00","2026-01-02T03:04:05Z","2026-01-02T03:04:05-01:30",'
     '"2026-01-02T03:04:05[__main__.Mars]","2026-01-02T03:04:05+00:09:21"]'),
    ([owned(Tags([3])), owned(Settings(a=1)), owned(Address("x")), owned(KeyError("k"))],
     '[{"owner":"ada","items":[3]},{"owner":"ada","a":1},{"owner":"ada","value":"x"},'
     '{"owner":"ada","value":"k"}]'),
    (team(), '[{"email":"ada@example.org","team":{"name":"red","members":["[Circular]",'
             '"[Circular]"]}},{"email":"bob@example.org","team":"[Circular]"}]'),
]
PACKED = [
    ({"a": 1}, '{"a":1}'),
    ({"id": 2**64 - 1, 2: [None, False, -200, 0.1, "Zoë", b"\xff\x00", msgpack.ExtType(1, b"x")]},
     '{"id":18446744073709551615,"2":[null,false,-200,0.1,"Zoë","/wA=","x"]}'),
    ({"at": [msgpack.Timestamp(1), msgpack.Timestamp(1, 5000), msgpack.Timestamp(-1)]},
     '{"at":["1970-01-01T00:00:01Z","1970-01-01T00:00:01.000005Z","1969-12-31T23:59:59Z"]}'),
    ([0] * 40, f'[{",".join("0" * 40)}]'),
]
PHP_PRELUDE = """
    error_reporting(E_ERROR);
    class User { public $id = 7; protected $plan = "pro"; private $key = "k"; }
    enum Suit { case Hearts; }
    $u = new User; $n = 5; $loop = new stdClass; $loop->next = $loop;
"""
USER = '{"id":7,"plan":"pro","key":"k"}'
PHP = [
    (r'["a" => [null, true, -4711, PHP_INT_MIN, 1.5, -INF, "Zoë\";", "", "\xff\0"], 5 => []]',
     r'{"a":[null,true,-4711,-9223372036854775808,1.5,"-Infinity","Zoë\";","","/wA="],"5":[]}'),
    ("[[], [], &$n, &$n, $u, $u, new User, Suit::Hearts, Suit::Hearts, $loop]",
     f'[[],[],5,5,{USER},{USER},{USER},"Hearts","Hearts",{{"next":"[Circular]"}}]'),
]
RUBY_PRELUDE = """
    require "active_support/all"
    class User; def initialize; @email = "ada@example.org"; @owner = self; end; end
    Pair = Struct.new(:a, :b)
    s = "x"; t = Time.new(2026, 1, 2, 4, 4, 5.5, "+01:00")
"""
RUBY = [
    (r'{a: [nil, true, 0, -1, -256, 4711, -2**64, 600.0, "Zo\u00eb", "\xff\0".b, :a], 1 => /b/}',
     '{"a":[null,true,0,-1,-256,4711,-18446744073709551616,600.0,"Zoë","/wA=","a"],"1":"b"}'),
    ("User.new", '{"email":"ada@example.org","owner":"[Circular]"}'),
    (r'[1.5, 1.5, 2**40, :"\u00eb", Pair.new(1, 2), Set[3], Hash.new(0), 1r/3, 1..2, User, s, s]',
     '[1.5,1.5,1099511627776,"ë",{"a":1,"b":2},[3],{},[1,3],{"excl":false,"begin":1,"end":2},'
     '"User","x","x"]'),
    ('[t, t, t.in_time_zone("Lima"), t.to_date, BigDecimal("19.99"), s, s]',
     "[" + '"2026-01-02T03:04:05.500000Z",' * 3 + '"2026-01-02",19.99,"x","x"]'),
    ('[[3], {a: 1}, +"x"].each { |v| v.instance_variable_set(:@owner, "ada") } << "y".html_safe',
     '[{"owner":"ada","items":[3]},{"owner":"ada","a":1},{"owner":"ada","value":"x"},"y"]'),
    ("ActiveSupport::Cache::Entry.new({id: 7}.with_indifferent_access)", '{"id":7}'),
]


def django_user():
    django.conf.settings.configure(
        INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes"])
    django.setup()
    from django.contrib.auth.models import User
    from django.core.cache.backends.redis import RedisSerializer
    user = User(id=7, email="ada@example.org", date_joined=TIME)
    case("pickle Django", RedisSerializer().dumps(user),
         '{"_state":{"fields_cache":{}},"id":7,"password":"","last_login":null,'
         '"is_superuser":false,"username":"","first_name":"","last_name":"",'
         '"email":"ada@example.org","is_staff":false,"is_active":true,'
         f'"date_joined":"2026-01-02T03:04:05","_django_version":"{django.__version__}"}}')


def php(code):
    return subprocess.check_output(["php", "-r", PHP_PRELUDE + code])


for value, expected in PICKLES:
    for protocol in range(6):
        case(f"pickle {protocol}", pickle.dumps(value, protocol), expected)
case("pickle slots", pickle.dumps(Point()), '{"x":1}')
case("pickle cachelib", cachelib.serializers.RedisSerializer().dumps({"a": 1}), '{"a":1}')
case("pickle Pydantic", pickle.dumps(Signup(joined="2026-01-02T03:04:05+02:00", email="a@b")),
     '{"joined":"2026-01-02T03:04:05+02:00","email":"a@b","_token":"t"}')
django_user()
for value, expected in PACKED:
    case("messagePack", msgpack.packb(value), expected)
for value, expected in PHP:
    for function in ["serialize", "igbinary_serialize"]:
        case(f"php {function}", php(f"echo {function}({value});"), expected)
SESSION = 'session_start(); $_SESSION = ["a" => $u, "b" => $u]; echo session_encode();'
case("php session", php(SESSION + "session_destroy();"), f'{{"a":{USER},"b":{USER}}}')
for value, expected in RUBY:
    code = f"{RUBY_PRELUDE} print Marshal.dump({value})"
    case("marshal", subprocess.check_output(["ruby", "-e", code]), expected)
JAVA = pathlib.Path(__file__).with_name("SerializedValues.java")
print(subprocess.check_output(["java", "-Dfile.encoding=UTF-8", JAVA], encoding="utf-8"), end="")
