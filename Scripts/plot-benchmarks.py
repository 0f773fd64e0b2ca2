#!/usr/bin/env python3
"""Plots the output of the benchmarks into docs/images. See docs/reference/performance.md."""

import argparse
import itertools
import pathlib
import re
import sys

from matplotlib import pyplot

IMAGES = pathlib.Path(__file__).resolve().parents[1] / "docs/images"
GREEN, LIGHT_GREEN, GREY, BLUE = "#1b7837", "#a6dba0", "#9e9e9e", "#4575b4"


def read_table(output, title):
    """Returns the rows of the first table below a title, as dictionaries by column.

    Two or more spaces separate the cells. A column without a heading has the name "".
    """
    _, found, rest = output.partition(title)
    if not found:
        sys.exit(f"the results have no table with '{title}' in its title")
    lines = (re.split(r"  +", line) for line in rest.splitlines()[1:])
    header = next(cells for cells in lines if len(cells) > 1)
    rows = itertools.takewhile(lambda cells: len(cells) == len(header), lines)
    return [dict(zip(header, cells)) for cells in rows]


def column(rows, name, unit=1):
    return [float(row[name].replace(",", "")) / unit for row in rows]


def draw_bars(axes, labels, series, decimals=0, **properties):
    """Draws a group of bars for each label. `series` has a name, a colour and values for each."""
    height = 0.8 / len(series)
    for index, (name, colour, values) in enumerate(series):
        offset = (index - (len(series) - 1) / 2) * height
        positions = [group + offset for group in range(len(labels))]
        bars = axes.barh(positions, values, height, label=name, color=colour)
        axes.bar_label(bars, fmt=f"{{:,.{decimals}f}}", padding=3, fontsize=8)
    axes.set_yticks(range(len(labels)), labels)
    axes.margins(x=0.12, y=0.01)
    axes.invert_yaxis()
    axes.spines[["top", "right"]].set_visible(False)
    axes.set(**properties)


def draw_rates(axes, title, command_column, grepvine, valkey):
    draw_bars(
        axes, [f"{row[command_column].upper()}, pipeline {row['pipeline']}" for row in grepvine],
        [("Grepvine", GREEN, column(grepvine, "ops/s", 1000)),
         ("Valkey", GREY, column(valkey, "ops/s", 1000))],
        title=title, xlabel="1,000 commands/s (more is better)")


def draw_throughput(figure, output):
    left, right = figure.subplots(1, 2)
    rows = read_table(output, "one server: valkey-server")
    draw_rates(left, "One node", "test", grepvine=rows[1::2], valkey=rows[::2])
    rows = read_table(output, "48 connections")
    draw_rates(right, "Three replicas", "", *(
        [row for row in rows if row["server"] == name] for name in ("grepvine", "valkey")))


def draw_commands(figure, output):
    axes, rows = figure.subplots(), read_table(output, "CPU time of all three servers")
    series = [
        (f"pipeline {depth}", colour,
         column([row for row in rows if row["pipeline"] == depth], "grepvine x"))
        for depth, colour in (("1", GREEN), ("16", LIGHT_GREEN))]
    draw_bars(axes, list(dict.fromkeys(row[""] for row in rows)), series, decimals=1,
              xlabel="CPU time as a multiple of Valkey's (less is better)")
    axes.axvline(1, color=GREY, linestyle=":", zorder=0)


def draw_grep(figure, output):
    rows = [row for row in read_table(output, "Grep in ms") if row["ripgrep"] != "-"]
    series = [
        ("Grepvine at rest", GREEN, column(rows, "grepvine")),
        ("Grepvine under writes", LIGHT_GREEN, column(rows, "grepvine writes")),
        ("ripgrep", GREY, column(rows, "ripgrep")),
        ("ClickHouse", BLUE, column(rows, "ClickHouse"))]
    draw_bars(figure.subplots(), [row[""] for row in rows], series, decimals=1,
              xlabel="ms for a million documents (less is better)")


def draw_memory(figure, output):
    panels = [("Added MB with always", 1, "MB with compression (less is better)"),
              ("Documents that fit", 1000, "1,000 documents in 32 MiB (more is better)")]
    for axes, (title, unit, label) in zip(figure.subplots(1, 2), panels):
        rows = read_table(output, title)
        series = [("Grepvine", GREEN, column(rows, "grepvine", unit)),
                  ("Valkey", GREY, column(rows, "valkey", unit))]
        draw_bars(axes, [row[""] for row in rows], series, decimals=int(unit > 1), xlabel=label)


def draw_full_cache(figure, output):
    rows = read_table(output, "requests, three servers of")
    servers = [("Grepvine, three nodes", GREEN, "grepvine"),
               ("Valkey, two replicas", GREY, "valkey LFU"),
               ("one Valkey with all the memory", BLUE, "one valkey LFU")]
    panels = [("keys", 1000, "1,000 keys held"), ("hits %", 1, "hit ratio, %"),
              ("CPU µs", 1, "CPU µs a request (less is better)")]
    for axes, (name, unit, label) in zip(figure.subplots(1, 3), panels):
        series = [
            (title, colour, column([row for row in rows if row["server"] == server], name, unit))
            for title, colour, server in servers]
        draw_bars(axes, list(dict.fromkeys(row["values"] for row in rows)), series, decimals=1,
                  xlabel=label)
        axes.label_outer()


PLOTS = {"throughput": (draw_throughput, 4), "commands": (draw_commands, 7), "grep": (draw_grep, 5),
         "memory": (draw_memory, 2.5), "full-cache": (draw_full_cache, 2.5)}


def main(output, names):
    for name in names:
        draw, inches = PLOTS[name]
        figure = pyplot.figure(figsize=(9, inches), layout="constrained")
        draw(figure, output)
        figure.legend(*figure.axes[0].get_legend_handles_labels(), loc="outside upper center",
                      ncols=4, frameon=False)
        figure.savefig(IMAGES / f"performance-{name}.png", metadata={"Software": None})


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("results", type=argparse.FileType(), help="the output of `make bench`")
    parser.add_argument("--only", nargs="+", choices=PLOTS, default=PLOTS, help="some of the plots")
    arguments = parser.parse_args()
    main(arguments.results.read(), arguments.only)
