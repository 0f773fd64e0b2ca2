"""Tests of the web console in headless Chromium."""


def expect(locator, claim=None):
    """Playwright's `expect`, which can be imported only after the fixture `browser` has run."""
    from playwright import sync_api
    sync_api.expect.set_options(timeout=60_000)
    return sync_api.expect(locator, claim)
