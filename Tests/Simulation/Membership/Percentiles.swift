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
    var cell: String { ((wholeMilliseconds + 5) / 10).fixedPoint(decimals: 2) }
}
