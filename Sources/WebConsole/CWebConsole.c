#include "CWebConsole.h"

// Every file of `ui` needs an entry in `files`. The compiler reports embedded files as
// dependencies, so the build compiles this file again when one of them changes.
#pragma clang diagnostic ignored "-Wc23-extensions"

static const grepvine_console_file files[] = {
    {"api.js", (const uint8_t[]){
#embed "ui/api.js" suffix(, 0)
    }},
    {"base.css", (const uint8_t[]){
#embed "ui/base.css" suffix(, 0)
    }},
    {"browse.js", (const uint8_t[]){
#embed "ui/browse.js" suffix(, 0)
    }},
    {"cluster.css", (const uint8_t[]){
#embed "ui/cluster.css" suffix(, 0)
    }},
    {"cluster.js", (const uint8_t[]){
#embed "ui/cluster.js" suffix(, 0)
    }},
    {"controls.css", (const uint8_t[]){
#embed "ui/controls.css" suffix(, 0)
    }},
    {"counts.js", (const uint8_t[]){
#embed "ui/counts.js" suffix(, 0)
    }},
    {"document.js", (const uint8_t[]){
#embed "ui/document.js" suffix(, 0)
    }},
    {"dom.js", (const uint8_t[]){
#embed "ui/dom.js" suffix(, 0)
    }},
    {"follow.js", (const uint8_t[]){
#embed "ui/follow.js" suffix(, 0)
    }},
    {"format.js", (const uint8_t[]){
#embed "ui/format.js" suffix(, 0)
    }},
    {"icon.svg", (const uint8_t[]){
#embed "ui/icon.svg" suffix(, 0)
    }},
    {"index.html", (const uint8_t[]){
#embed "ui/index.html" suffix(, 0)
    }},
    {"json.js", (const uint8_t[]){
#embed "ui/json.js" suffix(, 0)
    }},
    {"login.js", (const uint8_t[]){
#embed "ui/login.js" suffix(, 0)
    }},
    {"main.js", (const uint8_t[]){
#embed "ui/main.js" suffix(, 0)
    }},
    {"query.js", (const uint8_t[]){
#embed "ui/query.js" suffix(, 0)
    }},
    {"rates.js", (const uint8_t[]){
#embed "ui/rates.js" suffix(, 0)
    }},
    {"results.js", (const uint8_t[]){
#embed "ui/results.js" suffix(, 0)
    }},
    {"ring.js", (const uint8_t[]){
#embed "ui/ring.js" suffix(, 0)
    }},
    {"search-form.js", (const uint8_t[]){
#embed "ui/search-form.js" suffix(, 0)
    }},
    {"search.css", (const uint8_t[]){
#embed "ui/search.css" suffix(, 0)
    }},
    {"search.js", (const uint8_t[]){
#embed "ui/search.js" suffix(, 0)
    }},
    {"tables.js", (const uint8_t[]){
#embed "ui/tables.js" suffix(, 0)
    }},
    {"text.js", (const uint8_t[]){
#embed "ui/text.js" suffix(, 0)
    }},
    {"theme.js", (const uint8_t[]){
#embed "ui/theme.js" suffix(, 0)
    }},
    {"top.js", (const uint8_t[]){
#embed "ui/top.js" suffix(, 0)
    }},
    {"value.js", (const uint8_t[]){
#embed "ui/value.js" suffix(, 0)
    }},
};

size_t grepvine_console_file_count(void) { return sizeof files / sizeof files[0]; }

grepvine_console_file grepvine_console_file_at(size_t index) { return files[index]; }
