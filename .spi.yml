# Settings for the Swift Package Index, which hosts the documentation. Its build needs the Debian
# packages zlib1g-dev, libssl-dev, libmsgpack-dev, libzstd-dev and liblz4-dev.
version: 1
builder:
  configs:
    - platform: linux
      documentation_targets: [Grepvine, GrepvineServer, GrepvineTesting]
