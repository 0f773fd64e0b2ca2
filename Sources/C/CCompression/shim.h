// The headers of libzstd and liblz4.
#pragma once
// Both libraries are linked statically, which these interfaces require (docs/design/storage.md).
#define LZ4_HC_STATIC_LINKING_ONLY
#define LZ4_STATIC_LINKING_ONLY
#define ZDICT_STATIC_LINKING_ONLY

#include <lz4.h>
#include <lz4frame.h>
#include <lz4hc.h>
#include <zdict.h>
#include <zstd.h>
