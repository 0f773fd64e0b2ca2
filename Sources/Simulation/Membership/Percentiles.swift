import GrepvineDistCore

/// Percentiles of a set of durations, for result tables.
struct Percentiles {
    private let sorted: [Duration]

    init(_ samples: [Duration]) { sorted = samples.sorted() }

    /// Returns the nearest-rank percentile for a quantile in (0, 1], or zero if there are no
    /// samples.
    subscript(quantile: Double) -> Duration {
        guard !sorted.isEmpty else { return .zero }
        return sorted[
            min(sorted.count - 1, Int((Double(sorted.count) * quantile).rounded(.up)) - 1)]
    }

    var max: Duration { sorted.last ?? .zero }

    /// The p50, p99 and maximum, formatted as table cells.
    var cells: [String] { [self[0.5], self[0.99], max].map(\.cell) }
}

extension Duration {
    /// The duration formatted as seconds with two decimals.
    var cell: String {
        let hundredths = (wholeMilliseconds + 5) / 10
        let rest = hundredths % 100
        return "\(hundredths / 100).\(rest < 10 ? "0" : "")\(rest)"
    }
}

/// Formats rows as a text table. The first column is left-aligned and the others are right-aligned.
enum TextTable {
    static func text(_ rows: [[String]]) -> String {
        let widths = (rows.first ?? []).indices.map { column in
            rows.map { $0[column].count }.max() ?? 0
        }
        return rows.map { row in
            row.indices.map { column in
                let padding = String(repeating: " ", count: widths[column] - row[column].count)
                return column == 0 ? row[column] + padding : padding + row[column]
            }.joined(separator: "  ")
        }.joined(separator: "\n") + "\n"
    }
}
