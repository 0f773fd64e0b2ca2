#include "CWebConsole.h"

// Every file of `ui` needs an array here and an entry in `files`. The compiler reports embedded
// files as dependencies, so the build compiles this file again when one of them changes.
#pragma clang diagnostic ignored "-Wc23-extensions"

static const uint8_t api_js[] = {
#embed "ui/api.js"
};
static const uint8_t base_css[] = {
#embed "ui/base.css"
};
static const uint8_t browse_js[] = {
#embed "ui/browse.js"
};
static const uint8_t cluster_css[] = {
#embed "ui/cluster.css"
};
static const uint8_t cluster_js[] = {
#embed "ui/cluster.js"
};
static const uint8_t controls_css[] = {
#embed "ui/controls.css"
};
static const uint8_t counts_js[] = {
#embed "ui/counts.js"
};
static const uint8_t document_js[] = {
#embed "ui/document.js"
};
static const uint8_t dom_js[] = {
#embed "ui/dom.js"
};
static const uint8_t follow_js[] = {
#embed "ui/follow.js"
};
static const uint8_t format_js[] = {
#embed "ui/format.js"
};
static const uint8_t icon_svg[] = {
#embed "ui/icon.svg"
};
static const uint8_t index_html[] = {
#embed "ui/index.html"
};
static const uint8_t json_js[] = {
#embed "ui/json.js"
};
static const uint8_t login_js[] = {
#embed "ui/login.js"
};
static const uint8_t main_js[] = {
#embed "ui/main.js"
};
static const uint8_t query_js[] = {
#embed "ui/query.js"
};
static const uint8_t rates_js[] = {
#embed "ui/rates.js"
};
static const uint8_t results_js[] = {
#embed "ui/results.js"
};
static const uint8_t ring_js[] = {
#embed "ui/ring.js"
};
static const uint8_t search_form_js[] = {
#embed "ui/search-form.js"
};
static const uint8_t search_css[] = {
#embed "ui/search.css"
};
static const uint8_t search_js[] = {
#embed "ui/search.js"
};
static const uint8_t tables_js[] = {
#embed "ui/tables.js"
};
static const uint8_t text_js[] = {
#embed "ui/text.js"
};
static const uint8_t theme_js[] = {
#embed "ui/theme.js"
};
static const uint8_t top_js[] = {
#embed "ui/top.js"
};
static const uint8_t value_js[] = {
#embed "ui/value.js"
};

static const grepvine_console_file files[] = {
    {"api.js", api_js, sizeof api_js},
    {"base.css", base_css, sizeof base_css},
    {"browse.js", browse_js, sizeof browse_js},
    {"cluster.css", cluster_css, sizeof cluster_css},
    {"cluster.js", cluster_js, sizeof cluster_js},
    {"controls.css", controls_css, sizeof controls_css},
    {"counts.js", counts_js, sizeof counts_js},
    {"document.js", document_js, sizeof document_js},
    {"dom.js", dom_js, sizeof dom_js},
    {"follow.js", follow_js, sizeof follow_js},
    {"format.js", format_js, sizeof format_js},
    {"icon.svg", icon_svg, sizeof icon_svg},
    {"index.html", index_html, sizeof index_html},
    {"json.js", json_js, sizeof json_js},
    {"login.js", login_js, sizeof login_js},
    {"main.js", main_js, sizeof main_js},
    {"query.js", query_js, sizeof query_js},
    {"rates.js", rates_js, sizeof rates_js},
    {"results.js", results_js, sizeof results_js},
    {"ring.js", ring_js, sizeof ring_js},
    {"search-form.js", search_form_js, sizeof search_form_js},
    {"search.css", search_css, sizeof search_css},
    {"search.js", search_js, sizeof search_js},
    {"tables.js", tables_js, sizeof tables_js},
    {"text.js", text_js, sizeof text_js},
    {"theme.js", theme_js, sizeof theme_js},
    {"top.js", top_js, sizeof top_js},
    {"value.js", value_js, sizeof value_js},
};

size_t grepvine_console_file_count(void) { return sizeof files / sizeof files[0]; }

grepvine_console_file grepvine_console_file_at(size_t index) { return files[index]; }
