"""Headless Chromium. Playwright is imported late, because only these tests install it."""

import contextlib
import shutil

import pytest

from harness import installing


@pytest.fixture(scope="module")
def browser():
    installing.debian("chromium")
    installing.pypi("console")
    from playwright.sync_api import sync_playwright
    with sync_playwright() as playwright:
        path = shutil.which("chromium") or shutil.which("google-chrome")
        with contextlib.closing(playwright.chromium.launch(executable_path=path)) as browser:
            yield browser


@pytest.fixture
def console(browser, tmp_path):
    """Returns a function that opens a node's console, with the options of `new_context`.

    The test fails after a script error, a dialog, a violation of the content security policy or a
    request to another site. `page.faults` lists the first three, and `page.urls` all requests.
    """
    @contextlib.contextmanager
    def opened(node, query="", viewport={"width": 1280, "height": 800}, **options):
        with browser.new_context(viewport=viewport, ignore_https_errors=True, **options) as context:
            page = context.new_page()
            page.faults, page.urls = [], []
            page.on("pageerror", lambda error: page.faults.append(error.stack or error.message))
            page.on("dialog", lambda dialog: (page.faults.append(dialog.message), dialog.dismiss()))
            page.on("request", lambda request: page.urls.append(request.url))
            page.expose_function("reportViolation", lambda text: page.faults.append(text))
            page.add_init_script("""addEventListener("securitypolicyviolation",
                (event) => reportViolation(`${event.violatedDirective}: ${event.blockedURI}`))""")
            page.goto(f"{node.url}/ui/{query}")
            yield page
            page.screenshot(path=tmp_path / "last.png")
        assert not page.faults
        assert not [url for url in page.urls if not url.startswith(f"{node.url}/")]

    with contextlib.ExitStack() as stack:
        yield lambda *arguments, **options: stack.enter_context(opened(*arguments, **options))
