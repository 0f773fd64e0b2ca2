"""Tests of `grepvine import --from`, with their source servers and data."""
