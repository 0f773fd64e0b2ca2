/// Parses boolean settings: `true`, `yes`, `on` or `1`, and their opposites.
package enum BoolFormat {
    package static func parse(_ text: String) -> Bool? {
        switch text.lowercased() {
        case "true", "yes", "on", "1": true
        case "false", "no", "off", "0": false
        default: nil
        }
    }
}

/// Parses and formats byte sizes such as `64`, `512k`, `8m` and `1.5GiB`. Units are powers of 1024.
package enum ByteSizeFormat {
    package static func parse(_ text: String) -> Int? {
        guard let (amount, unit) = splitNumber(text), let scale = scale(of: unit) else {
            return nil
        }
        let bytes = amount * Double(scale)
        return bytes < Double(Int.max) ? Int(bytes) : nil
    }

    /// Formats a size in the largest unit that is exact: 8388608 is `8m`.
    package static func text(_ bytes: Int) -> String {
        for (suffix, scale) in [("t", 1 << 40), ("g", 1 << 30), ("m", 1 << 20), ("k", 1 << 10)]
        where bytes >= scale && bytes % scale == 0 {
            return "\(bytes / scale)\(suffix)"
        }
        return "\(bytes)"
    }

    private static func scale(of unit: Substring) -> Int? {
        switch unit.lowercased() {
        case "", "b": 1
        case "k", "kb", "ki", "kib": 1 << 10
        case "m", "mb", "mi", "mib": 1 << 20
        case "g", "gb", "gi", "gib": 1 << 30
        case "t", "tb", "ti", "tib": 1 << 40
        default: nil
        }
    }
}

/// Parses and formats durations such as `500ms`, `1.5h` and `1h30m`. The unit is required.
package enum DurationFormat {
    /// The maximum duration, 100 years. 64-bit nanoseconds overflow at 292 years, and a duration
    /// added to the current time must still fit.
    package static let maxDuration = Duration.seconds(36_500 * 86_400)

    /// Returns nil if `text` is malformed or exceeds `maxDuration`.
    package static func parse(_ text: String) -> Duration? {
        var rest = text
        var total = 0.0
        var lastUnit = Double.infinity
        repeat {
            guard let (amount, tail) = splitNumber(rest) else { return nil }
            let unit = tail.prefix { !$0.isNumber }
            // Units must descend, because `1m1m` is more likely a mistake than two minutes.
            guard let seconds = seconds(in: unit), seconds < lastUnit else { return nil }
            rest = String(tail[unit.endIndex...])
            total = total + amount * seconds
            lastUnit = seconds
        } while !rest.isEmpty
        guard total <= Double(maxDuration.components.seconds) else { return nil }
        return .nanoseconds(Int64((total * 1e9).rounded()))
    }

    /// Formats a duration in the largest unit that is exact: 120 s is `2m`.
    package static func text(_ duration: Duration) -> String {
        let milliseconds = duration.wholeMilliseconds
        for (suffix, scale) in [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1000)]
        where milliseconds >= scale && milliseconds % Int64(scale) == 0 {
            return "\(milliseconds / Int64(scale))\(suffix)"
        }
        return "\(milliseconds)ms"
    }

    private static func seconds(in unit: Substring) -> Double? {
        switch unit {
        case "us", "µs": 1e-6
        case "ms": 1e-3
        case "s": 1
        case "m", "min": 60
        case "h": 3600
        case "d": 86_400
        default: nil
        }
    }
}

/// Parses probabilities such as `10%` and `0.5%`. The percent sign is required, because a bare
/// number could be a fraction or a percentage.
package enum PercentFormat {
    package static func parse(_ text: String) -> Probability? {
        guard let (amount, unit) = splitNumber(text), unit == "%", amount <= 100 else { return nil }
        return Probability(millionths: UInt32((amount * 10_000).rounded()))
    }
}

/// Splits `1.5h` into 1.5 and `h`. The number has digits and at most one decimal point, with no
/// sign or exponent.
private func splitNumber(_ text: String) -> (amount: Double, unit: Substring)? {
    let digits = text.prefix { $0.isASCII && ($0.isNumber || $0 == ".") }
    guard digits.first?.isNumber == true, let amount = Double(digits), amount.isFinite else {
        return nil
    }
    return (amount, text[digits.endIndex...])
}

extension ByteSizeFormat {
    /// Formats a byte count with one decimal and a binary unit: `12.4 MiB`.
    package static func approximate(_ bytes: Int) -> String {
        for (unit, scale) in [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)]
        where bytes >= scale {
            let tenths = (Double(bytes) / Double(scale) * 10).rounded() / 10
            return "\(tenths) \(unit)"
        }
        return "\(bytes) B"
    }
}
