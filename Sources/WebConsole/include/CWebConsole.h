// The files of the web console, compiled into the executable (docs/design/front-ends.md).
#pragma once
#include <stddef.h>
#include <stdint.h>

/// One file of the folder `ui`. Its pointers are valid for the life of the process.
typedef struct {
    const char *_Nonnull name;
    /// The contents in UTF-8, with a null terminator.
    const uint8_t *_Nonnull text;
} grepvine_console_file;

size_t grepvine_console_file_count(void);

/// Returns a file. `index` must be less than `grepvine_console_file_count()`.
grepvine_console_file grepvine_console_file_at(size_t index);
