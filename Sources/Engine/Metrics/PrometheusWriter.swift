import GrepvineDistCore

/// Accumulates metrics as Prometheus text. One call declares a metric and gives its current value.
/// A metric whose value is nil is declared but not written, so every node declares all metrics.
struct PrometheusWriter {
    enum Kind: String { case counter, gauge, histogram }

    /// A metric's name without the prefix. A string literal gives a stable name, which later
    /// releases keep with its type (docs/reference/compatibility.md).
    struct Name: ExpressibleByStringInterpolation {
        fileprivate let text: String
        fileprivate private(set) var isStable = true

        init(stringLiteral text: String) { self.text = text }

        /// Returns a name that a minor release may change or remove.
        static func unstable(_ text: String) -> Name {
            var name = Name(stringLiteral: text)
            name.isStable = false
            return name
        }
    }

    struct Declaration {
        let name: String
        let isStable: Bool
        let kind: Kind
        let help: String
        let labels: [String]
    }

    private(set) var text = ""
    /// The source of docs/reference/metrics.md.
    private(set) var declarations: [Declaration] = []

    mutating func counter(_ name: Name, _ help: String, _ value: UInt64?) {
        add(.counter, name, help, by: [], value.map { [([], $0)] })
    }

    mutating func gauge(_ name: Name, _ help: String, _ value: Int?) {
        add(.gauge, name, help, by: [], value.map { [([], max(0, $0))] })
    }

    mutating func counter(
        _ name: Name, _ help: String, by label: String, _ samples: [(String, UInt64)]?
    ) {
        add(.counter, name, help, by: [label], samples?.map { ([$0], $1) })
    }

    mutating func gauge(
        _ name: Name, _ help: String, by label: String,
        _ samples: [(String, some CustomStringConvertible)]?
    ) {
        add(.gauge, name, help, by: [label], samples?.map { ([$0], $1) })
    }

    /// Adds a counter or gauge. Each sample starts with its values of the labels.
    mutating func add(
        _ kind: Kind, _ name: Name, _ help: String, by labels: [String],
        _ samples: [([String], some CustomStringConvertible)]?
    ) {
        let name = declare(kind, name, help, labels, isWritten: samples != nil)
        for (values, number) in samples ?? [] {
            sample(name, Self.joined(labels, values), number.description)
        }
    }

    mutating func histogram(_ name: Name, _ help: String, _ latency: LatencyHistogram?) {
        histogram(name, help, by: [], latency.map { [([], $0)] })
    }

    /// Adds a histogram in seconds for each combination of the labels' values.
    mutating func histogram(
        _ name: Name, _ help: String, by labels: [String], _ all: [([String], LatencyHistogram)]?
    ) {
        let name = declare(.histogram, name, help, labels, isWritten: all != nil)
        for (values, latency) in all ?? [] {
            buckets(name, Self.joined(labels, values), latency)
        }
    }

    /// Returns the full name. All but the standard process metrics get the prefix `grepvine_`.
    private mutating func declare(
        _ kind: Kind, _ name: Name, _ help: String, _ labels: [String], isWritten: Bool
    ) -> String {
        let full = name.text.hasPrefix("process_") ? name.text : "grepvine_" + name.text
        declarations.append(
            Declaration(name: full, isStable: name.isStable, kind: kind, help: help, labels: labels)
        )
        if isWritten { text += "# HELP \(full) \(help)\n# TYPE \(full) \(kind.rawValue)\n" }
        return full
    }

    private mutating func sample(_ name: String, _ labels: String, _ value: String) {
        text += labels.isEmpty ? "\(name) \(value)\n" : "\(name){\(labels)} \(value)\n"
    }

    private mutating func buckets(_ name: String, _ labels: String, _ latency: LatencyHistogram) {
        let start = "\(name)_bucket{\(labels)\(labels.isEmpty ? "" : ",")le=\""
        for (bound, count) in zip(Self.bounds, latency.cumulativeCounts.map(\.count)) {
            text += start
            text += bound
            text += "\"} \(count)\n"
        }
        text += "\(start)+Inf\"} \(latency.count)\n"
        sample("\(name)_sum", labels, Self.seconds(latency.sum))
        sample("\(name)_count", labels, "\(latency.count)")
    }

    private static let bounds = LatencyHistogram().cumulativeCounts.map {
        seconds(Int128($0.microseconds) * 1000)
    }

    /// Returns a time that is not negative as an exact decimal number of seconds.
    static func seconds(_ nanoseconds: Int128) -> String {
        let (whole, rest) = nanoseconds.quotientAndRemainder(dividingBy: 1_000_000_000)
        var fraction = String(rest + 1_000_000_000).dropFirst()
        while fraction.last == "0" { fraction.removeLast() }
        return fraction.isEmpty ? "\(whole)" : "\(whole).\(fraction)"
    }

    private static func joined(_ labels: [String], _ values: [String]) -> String {
        precondition(labels.count == values.count, "the labels \(labels) have values \(values)")
        return zip(labels, values).map { "\($0)=\"\(escaped($1))\"" }.joined(separator: ",")
    }

    /// Escapes the value of a label, such as the name of a node.
    private static func escaped(_ value: String) -> String {
        var text = ""
        for scalar in value.unicodeScalars {
            if scalar == "\\" || scalar == "\"" || scalar == "\n" { text += "\\" }
            text.unicodeScalars.append(scalar == "\n" ? "n" : scalar)
        }
        return text
    }
}
