"""Makes every generated request finite, because schemathesis reads each response to its end."""

import schemathesis

ENABLED = ("", "true", "1")


def enables(value):
    """Returns whether the node reads a generated value of a query parameter as true."""
    values = value if isinstance(value, list) else [value]
    return len(values) == 1 and str(values[0]).lower() in ENABLED


@schemathesis.hook
def before_call(context, case, kwargs):
    if case.path == "/v1/changes":
        # Without the parameter, a stream of changes does not end.
        case.query = dict(case.query or {})
        if case.query.get("follow") in (None, [], {}) or enables(case.query["follow"]):
            case.query["follow"] = "false"
    elif case.path == "/v1/grep":
        if enables((case.query or {}).get("follow")):
            case.query["follow"] = "false"
        if isinstance(case.body, dict) and case.body.get("follow") is True:
            case.body["follow"] = False
