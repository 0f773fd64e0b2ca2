"""Headless Chromium for the scripts of the web console. Needs Playwright."""

import contextlib
import shutil

from playwright.sync_api import expect, sync_playwright

from . import check

expect.set_options(timeout=30_000)


@contextlib.contextmanager
def chromium():
    with sync_playwright() as playwright:
        path = shutil.which("chromium") or shutil.which("google-chrome")
        if not path:
            raise SystemExit("chromium is not installed")
        with contextlib.closing(playwright.chromium.launch(executable_path=path)) as browser:
            yield browser


@contextlib.contextmanager
def console(browser, node, query="", **options):
    """Opens a node's console in a new profile. `options` are those of Playwright's `new_context`.

    At the end, it checks for script errors, dialogs, violations of the content security policy and
    requests to other sites. `page.faults` lists them, and `page.urls` lists all requests.
    """
    options = {"viewport": {"width": 1280, "height": 800}, "ignore_https_errors": True, **options}
    with contextlib.closing(browser.new_context(**options)) as context:
        page = context.new_page()
        page.faults, page.urls = [], []
        page.on("pageerror", lambda error: page.faults.append(error.stack or error.message))
        page.on("dialog", lambda dialog: (page.faults.append(dialog.message), dialog.dismiss()))
        page.on("request", lambda request: page.urls.append(request.url))
        page.expose_function("reportViolation", lambda text: page.faults.append(text))
        page.add_init_script("""addEventListener("securitypolicyviolation",
            (event) => reportViolation(`${event.violatedDirective}: ${event.blockedURI}`))""")
        page.goto(f"{node.url}/ui/{query}")
        try:
            yield page
        except Exception:
            page.screenshot(path="failure.png")
            raise
        finally:
            faults = page.faults + [url for url in page.urls if not url.startswith(f"{node.url}/")]
            check(not faults, "no script error, policy violation or request elsewhere", faults)
