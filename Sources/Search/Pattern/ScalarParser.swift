/// A parser of Unicode scalars, whose errors have the position that it has reached.
protocol ScalarParser {
    var scalars: [Unicode.Scalar] { get }
    var next: Int { get set }
}

extension ScalarParser {
    var peek: Unicode.Scalar? { next < scalars.count ? scalars[next] : nil }

    mutating func take(while isIncluded: (Unicode.Scalar) -> Bool) -> String {
        let run = scalars[next...].prefix(while: isIncluded)
        next = run.endIndex
        return String(String.UnicodeScalarView(run))
    }

    mutating func skip(_ scalar: Unicode.Scalar) -> Bool {
        guard peek == scalar else { return false }
        next += 1
        return true
    }

    func failure(_ message: String) -> PatternError { PatternError(message, at: next) }
}
