"""The erasure guide, and the applications that it is tested with."""
