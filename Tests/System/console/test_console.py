"""The pages of the web console against real nodes."""

import json
import pathlib
import re
from urllib.parse import quote

import pytest

from harness import ROOT, Connection, Node, call, wait_until

from . import expect

pytestmark = pytest.mark.browser
PHONE = {"viewport": {"width": 360, "height": 700}}
HTML = '<img src="http://elsewhere.invalid/" onerror="alert(1)"><script>alert(2)</script>'


@pytest.fixture
def nodes(new_cluster):
    return new_cluster().start(3)


def store(node, documents, consistency="ALL"):
    with Connection(node.resp) as connection:
        connection.call("CONSISTENCY", consistency)
        assert set(connection.pipeline([("SET", *item) for item in documents.items()])) == {b"OK"}


def shows(page, selector, expected, claim):
    """Waits until the elements have the texts in a list, or the only one contains a text."""
    elements = expect(page.locator(selector), claim)
    (elements.to_have_text if isinstance(expected, list) else elements.to_contain_text)(expected)


def open_streams(node):
    return node.metrics()["feed_streams"]


def set_hidden(page, is_hidden):
    """Simulates a tab in the background. Headless Chromium never hides a page."""
    page.evaluate("""(value) => {
        Object.defineProperty(document, "hidden", { value, configurable: true });
        document.dispatchEvent(new Event("visibilitychange", { bubbles: true })); }""", is_hidden)


def test_a_search_obeys_its_options_and_its_address(nodes, console):
    page = console(nodes[0], "?order=key")
    shows(page, ".empty", "No documents", "an empty cluster says how to load documents")
    store(nodes[1], {
        "notes/a": "before\nnaïve 😀 Needle, needles\nafter\n",
        "other/b": "a needle a.c abc"})
    page.locator("#pattern").press_sequentially("needle")
    shows(page, "mark", ["Needle", "needle", "needle"], "matches after non-ASCII are marked")
    assert sum("limit=50" in url for url in page.urls) < 6, "typing is debounced"
    shows(page, ".context code", ["before", "after"], "context lines surround a match")
    shows(page, "#summary", "Complete2 lines in 2 documents", "the result says it is complete")
    page.get_by_label("Whole words").check()
    shows(page, "mark", ["Needle", "needle"], "whole words")
    page.get_by_label("Match case").check()
    shows(page, ".hit h2", ["other/b"], "case")
    page.go_back()
    shows(page, "mark", ["Needle", "needle"], "Back restores the previous query")
    page.go_forward()
    page.reload()
    shows(page, ".hit h2", ["other/b"], "the address holds the query")
    page.fill("#pattern", "a.c")
    shows(page, "mark", ["a.c", "abc"], "a regular expression")
    page.get_by_label("Regular expression").uncheck()
    shows(page, "mark", ["a.c"], "a literal")
    page.get_by_label("Prefix").fill("notes/")
    shows(page, ".empty", "No document below notes/", "a prefix")


def test_results_have_pages(nodes, console):
    store(nodes[1], {f"many/{n:03}": f"item {n}" for n in range(120)})
    page = console(nodes[0], "?q=item(&order=key")
    shows(page, "#summary", "Unclosed group", "an invalid pattern is explained")
    page.fill("#pattern", "item")
    pages = [[f"many/{n:03}" for n in range(120)][at:at + 50] for at in (0, 50, 100)]
    for keys, button in zip(pages, ["Next", "Next", "Previous"]):
        shows(page, ".hit h2", keys, f"a page starts at {keys[0]}")
        page.get_by_role("button", name=button).click()
    shows(page, ".hit h2", pages[1], "Previous returns to the page before")

    store(nodes[0], {"one": "".join(f"row {n}\n" for n in range(70))})
    page.goto(f"{nodes[0].url}/ui/?q=row")
    page.get_by_role("button", name="Next").click()
    rest = [f"row {n}" for n in range(50, 70)]
    shows(page, ".match code", rest, "a page continues in the middle of a document")
    page.reload()
    shows(page, ".match code", rest, "the address holds the page")


def test_a_new_search_cancels_a_slow_one(nodes, console):
    store(nodes[1], {"key": "abc"})
    page, held, cancelled = console(nodes[0]), [], []
    page.route("**/v1/grep?pattern=slow*", lambda route: held.append(route))
    page.on("requestfailed", lambda request: cancelled.append(request.url))
    with page.expect_request("**/v1/grep?pattern=slow*"):
        page.fill("#pattern", "slow")
    page.fill("#pattern", "abc")
    shows(page, "mark", ["abc"], "a slow search does not delay the next")
    assert any("slow" in url for url in cancelled), "the slow search is cancelled"
    held[0].abort()


def test_fields_are_columns_in_the_order_of_the_records_own_times(nodes, console):
    records = [json.dumps({
        "ts": 1_700_000_000 + n * 37 % 900, "status": [200, 404, 500][n % 3],
        "user": {"id": 2**63 + n}, "message": f"GET /items/{n} " + "and much more " * 20})
        for n in range(900)] + ['{"status": 200}']
    nodes[0].request("POST", "/v1/ingest?prefix=log:&consistency=all", "\n".join(records))
    page = console(nodes[0], "?fields=status,user.id,message&time=ts", timezone_id="UTC",
                   viewport={"width": 1400, "height": 850})
    shows(page, ".fields th", ["Time", "status", "user.id", "message"], "each field is a column")
    shows(page, ".histogram", "2023-11-14 22:13", "the histogram uses the time field")
    shows(page, "#summary", "Left out: 1 record", "a record without a time is counted")
    first = page.locator(".fields tbody tr").first.locator("td")
    expect(first.nth(0)).to_contain_text("2023-11-14 22:28:19")
    visible = page.locator(".fields tbody tr").evaluate_all(
        "(rows) => rows.filter((row) => row.getBoundingClientRect().bottom <= innerHeight).length")
    assert visible >= 20
    page.get_by_role("link", name="404", exact=True).first.click()
    shows(page, ".histogram", "300 matching", "a click on a value filters by it")
    chosen = first.nth(2).inner_text()
    first.nth(2).get_by_role("link").click()
    shows(page, ".fields tbody td:nth-child(3)", [chosen], "a large number keeps its digits")


def test_the_root_lists_keys_by_folders(nodes, console):
    store(nodes[1], {"notes/a": "text", "other/b": "text"})
    page = console(nodes[0])
    page.goto(nodes[0].url)
    page.get_by_role("link", name="notes/").click()
    shows(page, ".listing .key", ["notes/a"], "the root leads to a listing by folders")
    call(nodes[0].resp, "HSET", "app:cart", "item", "1")
    call(nodes[0].resp, "EXPIRE", "app:cart", 7300)
    store(nodes[1], {"app:user:1": "a", "app:user:2": "b"})
    page.goto(f"{nodes[0].url}/ui/?prefix=app:")
    rows = [re.compile(r"app:user:\D+2\d+ Bnever"), re.compile(r"app:carthash\d+ Bin 2 h")]
    shows(page, ".listing tbody tr", rows, "keys fold at colons, with type, size and lifetime")
    page.fill("#pattern", "cart")
    page.get_by_role("link", name="Search key names").click()
    shows(page, ".match code", ["app:cart"], "a search without matches offers the key names")
    store(nodes[1], {":1:user:5": "a", ":1:page:home": "b"})
    page.goto(f"{nodes[0].url}/ui/")
    shows(page, ".listing .key", [":1:", "app:", "notes/", "other/"], "Django's folder has a name")


def test_records_are_ordered_counted_filtered_and_linked(nodes, console):
    records = [json.dumps({"id": 2**63 + n, "status": [200, "200", 'a "b"'][n % 3]})
               for n in range(3000)]
    nodes[0].request("POST", "/v1/ingest?prefix=log:&consistency=all", "\n".join(records))
    store(nodes[0], {"other": "text"})
    page = console(nodes[0], "?q=status", timezone_id="Asia/Kolkata")
    shows(page, ".record code", records[:-51:-1], "the newest records come first")
    shows(page, ".histogram", "3,000 matching lines", "the total covers all pages")
    page.get_by_role("link", name="status", exact=True).click()
    for value, total in [("200", "2,000"), ('a "b"', "1,000")]:
        page.locator(".value", has_text=value).click()
        shows(page, ".histogram", f"{total} matching", f"a click on {value} selects its group")
        page.go_back()
    page.get_by_label("And", exact=True).fill("77580[89],")
    page.get_by_label("Not", exact=True).fill('"200"')
    shows(page, ".record code", records[:1], "AND and NOT")

    store(nodes[0], {"log:last": '{"status":[],"n":1.0}'})
    page.goto(f"{nodes[0].url}/ui/?q=status")
    page.locator(".histogram a").last.click()
    shows(page, ".record h2", ["log:last"], "a bar narrows the range")
    page.get_by_label("Match case").check()
    page.locator(".record code").click()
    assert page.inner_text(".json") == '{\n  "status": [],\n  "n": 1.0\n}'
    for name, n in [("Older", 2999), ("Older", 2998), ("Newer", 2999)]:
        page.get_by_role("link", name=f"{name} record").click()
        shows(page, ".json", f'"id": {2**63 + n},', "a neighbour, with all digits of its number")


def test_every_kind_of_document_opens_at_its_match(nodes, console):
    lines = "".join(f"line {n}\n" for n in range(1, 3001))
    binary = bytes(5000) + b"wanted" + bytes(range(256))
    page = console(nodes[0])

    def open_match(pattern):
        page.goto(f"{nodes[0].url}/ui/?q={quote(pattern)}")
        page.locator(".match code").click()

    store(nodes[0], {
        "long": lines, "wide": "é" * 1_000_000 + " distant\n", "binary": binary, "empty": "",
        b"odd/\xff/../%?#": b"caf\xe9 latin"})
    call(nodes[0].resp, "RPUSH", "queue", *[f"task {n}" for n in range(1, 1001)])
    store(nodes[0], {"queue2": "another key"})
    call(nodes[0].resp, "EXPIRE", "long", 7300)

    open_match("^line 2500$")
    shows(page, ".target mark", ["line 2500"], "a document opens at its match")
    expect(page.locator(".target")).to_be_in_viewport()
    shows(page, ".document header", "Lines 2,400–2,899 of 3,000", "a long one has pages")
    shows(page, ".facts", re.compile(r"in 2 h.*\w{16}@\w{16}.*Partition\d+"), "its metadata")
    expect(page.locator(".owners .good")).to_have_count(3)
    page.get_by_role("link", name="Next").click()
    shows(page, ".document header", "Lines 2,900–3,000", "its last page")
    open_match("distant")
    shows(page, ".target code", "1.8 MiB omittedéé", "a line of 2 MB is cut around its match")
    store(nodes[0], {"dense": "z" * 5_000_000})
    page.goto(f"{nodes[0].url}/ui/?q=.&prefix=dense")
    shows(page, "mark", ["z" * 400], "a line with five million matches")
    open_match("wanted")
    shows(page, ".hex .target", "77 61 6e", "a binary value is a hex dump")
    with page.expect_download() as download:
        page.get_by_role("button", name="Download").click()
    assert pathlib.Path(download.value.path()).read_bytes() == binary, "a download is exact"
    store(nodes[0], {"packed": "eJxLVMhLTU3JSdVRSMxTSC0qyi8CMlIUEhVKMnNT80tLALQ9C08="})
    page.goto(f"{nodes[0].url}/ui/?key=packed&q=needle")
    shows(page, ".document mark", ["needle"], "a compressed value is decoded")
    shows(page, ".facts", "base64, zlib", "its encodings are named")
    open_match("latin")
    shows(page, ".target mark", ["latin"], "a key and a line that are not UTF-8")
    open_match("task 900")
    shows(page, ".target mark", ["task 900"], "an element of a collection")
    shows(page, ".document header", "Elements 800–1,000", "no other key is mixed into it")
    for key, text in [("empty", "Empty value"), ("absent", "No such key")]:
        page.goto(f"{nodes[0].url}/ui/?key={key}")
        shows(page, ".empty", text, f"an {key} value")

    store(nodes[0], {"k" * 60_000: "huge key"})
    page.goto(f"{nodes[0].url}/ui/?q=huge")
    shows(page, ".hit h2", ["k" * 250 + "…" + "k" * 250], "a very long key is shortened")
    for query, text in [("key_bytes=%3Cb%3E", "Invalid address"), ("key=..", "cannot be shown"),
                        ("key=../../metrics", "No such key"), ("q=a&cursor=x", "corrupt"),
                        ("key=long&line=-1&from=1e99&context=x", "Lines 1–500")]:
        page.goto(f"{nodes[0].url}/ui/?{query}")
        shows(page, "main", text, f"the address ?{query} is harmless")


def test_a_pickled_django_user_is_shown_as_a_tree(nodes, console):
    samples = (ROOT / "Tests/DistCoreTests/Documents/serialized-values.txt").read_text()
    user = bytes.fromhex(re.search(r"^pickle Django\t(\w+)", samples, re.M)[1])
    store(nodes[0], {"django:user": user})
    page = console(nodes[0])
    page.goto(f"{nodes[0].url}/ui/?key=django:user&q=ada@")
    shows(page, "code.json", '"email": "ada@example.org"', "the members are indented")
    shows(page, "code.json mark", ["ada@"], "the match is marked")
    shows(page, ".facts", "pickle", "the serializer is named")
    for is_visible in False, True:
        page.locator(".json-fold").first.click()
        assert page.locator("code.json mark").is_visible() == is_visible


def test_a_hash_is_shown_as_an_object(nodes, console):
    call(nodes[0].resp, "HSET", "profile", "city", "Köln", "basket", 'a:1:{s:3:"sku";s:3:"oat";}')
    page = console(nodes[0])
    page.goto(f"{nodes[0].url}/ui/?key=profile&q=oat")
    shows(page, "code.json", '"sku": "oat"', "a serialized field is part of the tree")
    shows(page, "code.json mark", ["oat"], "the match is marked")


def test_html_is_shown_as_text(nodes, console):
    store(nodes[0], {f"html/{HTML}": f"markup {HTML} \u202e\x1b\n"})
    page = console(nodes[0])
    line = f"markup {HTML} ‹U+202E›␛"
    for query, text in [("prefix=html/", "html/<img"), (f"q={quote(HTML)}&literal=true", line),
                        (f"key={quote('html/' + HTML)}", line),
                        (f"prefix={quote(HTML)}", f"No key begins with {HTML}")]:
        page.goto(f"{nodes[0].url}/ui/?{query}")
        shows(page, "main", text, f"HTML is shown as text after ?{query[:6]}")
        assert page.locator("main img, main script").count() == 0, "and makes no element"
    outcome = page.evaluate("""() => {
        try { document.body.innerHTML = "<b>"; } catch (error) { return error.name; } }""")
    assert outcome == "TypeError", "the policy forbids parsing text as HTML"
    wait_until("it is reported", lambda: page.evaluate("1") and page.faults)
    page.faults.remove("require-trusted-types-for: trusted-types-sink")


def test_a_followed_search_resumes_and_leaves_no_stream_open(new_cluster, console):
    nodes = new_cluster("--journal-memory", "1MB").start(3)
    store(nodes[1], {"log/old": "error 0"})
    page = console(nodes[0], "?q=error")
    page.get_by_role("switch", name="Follow").check()
    shows(page, ".live", "Following", "the feed starts")
    store(nodes[1], {"log/quiet": "fine", "log/new": f"error 1 {HTML}"})
    shows(page, ".live .match code", [f"error 1 {HTML}"], "a new match appears")
    shows(page, ".results .hit:has-text('log/old') mark", ["error"], "existing ones stay")
    store(nodes[2], {"log/new": "error 2"})
    shows(page, ".live .match code", ["error 2"], "a new version replaces the earlier one")

    set_hidden(page, True)
    wait_until("a hidden tab has closed its stream", lambda: open_streams(nodes[0]) == 0)
    store(nodes[2], {"log/new": "error while hidden"})
    set_hidden(page, False)
    shows(page, ".live .match code", ["error while hidden"], "a hidden tab catches up")

    nodes[0].kill()
    shows(page, ".live", "Reconnecting", "the page notices that its node has died")
    store(nodes[1], {"log/missed": "error 3"}, "QUORUM")
    nodes[0].start()
    shows(page, ".live .match code", ["error 3", "error while hidden"],
          "it resumes from its cursor")

    store(nodes[1], {f"log/{n}": "error\n" * 30 for n in range(1000)}, "QUORUM")
    shows(page, ".live", "1,004 matching writes", "a burst is counted")
    shows(page, ".live .hit .note", [re.compile("first 10 lines")] * 50,
          "and the page keeps a bounded part of it")

    set_hidden(page, True)
    expect(page.locator(".live")).to_contain_text("Paused")
    store(nodes[1], {f"{n:01000}": "more keys than the journals hold" for n in range(3000)},
          "QUORUM")
    set_hidden(page, False)
    shows(page, ".live .notice", "matches may be missing", "a gap is reported")

    for pattern in ["e", "er", "err("]:
        page.fill("#pattern", pattern)
        page.keyboard.press("Enter")
    shows(page, "#summary", "Invalid search", "an invalid pattern is not followed")
    wait_until("earlier patterns have no stream", lambda: open_streams(nodes[0]) == 0)
    page.fill("#pattern", "error")
    for leave in [page.get_by_role("link", name="Cluster").click,
                  page.get_by_role("switch", name="Follow").uncheck]:
        expect(page.locator(".live")).to_contain_text("Following")
        assert open_streams(nodes[0]) == 1, "a page that follows has one stream"
        leave()
        wait_until("the stream has ended", lambda: open_streams(nodes[0]) == 0)
        page.go_back()


def test_the_cluster_page_shows_rates_jobs_a_join_and_failures(new_cluster, console):
    cluster = new_cluster("--rebalance-bandwidth", "64k")
    nodes = cluster.start(3)
    page = console(nodes[0], "?view=cluster")
    shows(page, ".title", "Healthy", "a healthy cluster")
    shows(page, ".legend dd", ["1,024", "0", "0", "0"], "all partitions have their replicas")
    nodes[1].request("GET", "/v1/keys/absent")
    shows(page, ".tile:has-text('Hit ratio') strong", "0.0%", "the only read was a miss")
    writes = page.locator(".tile:has-text('Writes') strong")

    def is_counted():
        store(nodes[2], {f"{n}": "x" * 4000 for n in range(1024)})
        return re.match("[1-9]", writes.inner_text())

    wait_until("the rate shows writes through another node", is_counted)
    pathlib.Path("<b>").write_text("{}\n")
    nodes[1].require("import", "<b>", "--prefix", "imported/")
    shows(page, ".subject", "<b>", "a job is listed")

    fourth = Node("<img src=n4>", ".", *cluster.flags, "--seeds", nodes[0].address)
    cluster.launch(fourth)
    shows(page, ".members tr:has-text('n4')", "joining", "a node joins")
    shows(page, ".members", fourth.name, "HTML in its name is shown as text")
    shows(page, ".rebalance", "of 768 moves done", "the moves show their progress")
    expect(page.locator(".band.moving").first).to_be_attached()
    nodes[0].require("config", "set", "rebalance-bandwidth", "1g")
    shows(page, ".panels", "No partitions are moving", "the moves end")
    shows(page, ".legend dd", ["1,024", "0", "0", "0"], "with all replicas in place")
    fourth.kill()
    shows(page, ".members tr:has-text('n4')", "dead", "a node dies")
    shows(page, ".legend dd", ["256", "768", "0", "0"], "its partitions lack a replica")
    shows(page, ".title", "Unhealthy", "the cluster is unhealthy")
    expect(page.locator(".arc.down").first).to_be_attached()
    expect(page.locator("main img")).to_have_count(0)

    nodes[2].kill()
    shows(page, ".legend .minority dd", re.compile("[1-9]"), "a second death costs quorums")
    page.goto(f"{nodes[0].url}/ui/?q=absent")
    shows(page, "#summary", "Incomplete", "a search at QUORUM is then incomplete")
    shows(page, ".results > *", [re.compile("Matches may be missing")], "and not called empty")
    key = next(key for key in map(str, range(1024))
               if [nodes[0].request("GET", f"/v1/keys/{key}?consistency={level}")[0]
                   for level in ("quorum", "one")] == [503, 200])
    page.goto(f"{nodes[0].url}/ui/?key={key}")
    shows(page, ".facts", "May be stale", "a document without a quorum is read at ONE")
    page.get_by_role("link", name="Cluster").click()
    expect(page.locator(".title")).to_contain_text("Unhealthy")
    nodes[0].kill()
    shows(page, "main", "The figures are from", "the page marks figures that are outdated")


def test_each_core_is_a_member(new_cluster, console):
    [node] = new_cluster("--resp-mode", "cluster", cores=2).start(1)
    page = console(node, "?view=cluster")
    shows(page, ".members", "2 of 2 up", "each core is a member")
    shows(page, ".legend dd", ["1,024", "0", "0", "0"], "one machine lacks no replica")


def test_a_login_grants_the_rights_of_its_token(new_cluster, console, certs):
    def log_in(secret):
        page.get_by_label("Token").fill(secret)
        page.keyboard.press("Enter")

    nodes = new_cluster(tls_dir=certs).start(3)
    admin, reader = map(nodes[0].create_token, ["admin", "read"])
    team = nodes[0].create_token("read", "--prefix", "team/")
    for key in ["team/a", "private/b"]:
        nodes[0].require("set", key, "needle", "--consistency", "all")
    # Playwright answers a browser's password dialog with these, which would skip the form.
    dialog = {"username": "", "password": admin}
    page = console(nodes[0], "?q=needle", http_credentials=dialog)
    shows(page, "h1", ["Log in"], "a closed node shows the form, not the browser's dialog")
    log_in("wrong")
    shows(page, ".notice", "The login failed", "a wrong token is refused")
    log_in(team)
    shows(page, ".hit h2", ["team/a"], "a token with a prefix finds only its keys")
    page.reload()
    shows(page, ".hit h2", ["team/a"], "the login survives a reload")
    shows(page, ".value", ["team/1"], "the counts cover only its keys")
    page.get_by_role("link", name="Top").click()
    shows(page, ".card:has-text('Largest') .key", ["team/a"], "and so does the top page")
    page.get_by_role("link", name="Search").click()
    shows(page, ".listing tbody tr", [re.compile(r"team/\D+1")], "and the listing")
    page.goto(f"{nodes[0].url}/ui/?key=private/b")
    shows(page, ".notice", "Not permitted", "another key is refused")
    page.get_by_role("link", name="Cluster").click()
    shows(page, ".members", "may read all keys", "the cluster page says what it needs")
    page.get_by_role("button", name="Log out").click()
    assert page.evaluate("sessionStorage.length") == 0, "logging out forgets the token"
    log_in(reader)
    shows(page, ".members", "3 of 3 up", "a reader sees the members")
    shows(page, ".ring", "role admin", "but not the ring")
    page.get_by_role("button", name="Log out").click()
    log_in(admin)
    shows(page, ".legend .full", "1,024", "an administrator sees the ring")
    kept = str([page.urls, page.context.storage_state()])
    assert not any(secret in kept for secret in (admin, reader, team))
    page.goto(f"{nodes[0].url}/ui/?q=needle&follow=true")
    expect(page.locator(".live")).to_contain_text("Following")
    nodes[1].require("token", "revoke", admin)
    shows(page, "main", "You were logged out", "revocation ends a stream and the login")


def test_an_anonymous_user_can_log_in(nodes, console):
    admin = nodes[0].create_token("admin")
    call(nodes[0].resp, "ACL", "SETUSER", "default", "-@admin")
    page = console(nodes[0], "?view=cluster")
    shows(page, ".ring", "role admin", "an anonymous user may lack a permission")
    page.get_by_role("button", name="Log in").click()
    page.get_by_label("Token").fill(admin)
    page.keyboard.press("Enter")
    shows(page, ".legend .full", "1,024", "and can then log in")


def test_the_console_works_by_keyboard_in_both_themes_and_on_a_phone(nodes, console):
    key = "folder/" + "k" * 200
    store(nodes[0], {key: "needle" + "w" * 900})
    store(nodes[0], {"a": "needle 1\nneedle 2"})
    page = console(nodes[0], "?view=cluster", color_scheme="dark")
    expect(page.locator(".ring svg")).to_be_visible()
    page.keyboard.press("/")
    page.keyboard.type("needle")
    expect(page.locator("mark")).to_have_count(3)
    for name in ["ArrowDown", "ArrowDown", "Enter"]:
        page.keyboard.press(name)
    shows(page, ".target code", ["needle 2"], "the keyboard alone searches and opens a hit")
    page.go_back()
    expect(page.get_by_role("link", name="a, line 2")).to_be_focused()
    page.keyboard.press("Escape")
    expect(page.locator("#pattern")).to_be_focused()
    expect(page.locator("body")).to_have_css("background-color", "rgb(17, 17, 22)")
    page.get_by_role("button", name="Dark theme", pressed=True).click()
    page.reload()
    expect(page.locator("body")).to_have_css("background-color", "rgb(247, 247, 249)")
    page = console(nodes[0], **PHONE)
    for query, content in [("q=needle", ".value"), ("prefix=folder/", ".listing"),
                           ("view=top", ".top"),
                           (f"key={key}", ".line"), ("view=cluster", ".ring svg")]:
        page.goto(f"{nodes[0].url}/ui/?{query}")
        expect(page.locator(content).first).to_be_visible()
        width = page.evaluate("document.documentElement.scrollWidth")
        assert width <= 360, f"?{query[:14]} fits a screen of 360 pixels"
