"""Code that benchmarks share. `make bench` puts the harness of Tests/System on their path."""
