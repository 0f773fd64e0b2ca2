#include "CWebConsole.h"

// The compiler lists embedded files as dependencies, so a change of one compiles this file again.
#pragma clang diagnostic ignored "-Wc23-extensions"

static const uint8_t icon_svg[] = {
#embed "ui/icon.svg"
};

static const grepvine_console_file files[] = {
    {"icon.svg", icon_svg, sizeof icon_svg},
};

size_t grepvine_console_file_count(void) { return sizeof files / sizeof files[0]; }

grepvine_console_file grepvine_console_file_at(size_t index) { return files[index]; }
