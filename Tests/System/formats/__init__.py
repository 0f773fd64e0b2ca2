"""Fixtures of every release, which later builds must read (docs/reference/compatibility.md)."""
