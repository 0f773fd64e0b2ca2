// The headers of libzstd and liblz4.
#pragma once
#include <lz4.h>
#include <lz4frame.h>
#include <zstd.h>
