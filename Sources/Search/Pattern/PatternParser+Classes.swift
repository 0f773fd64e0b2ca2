extension PatternParser {
    /// Parses a character class after its `[`, including nested classes and the operators `&&`,
    /// `--` and `~~`.
    mutating func characterClass() throws(PatternError) -> ScalarSet {
        let start = next - 1
        try increaseDepth()
        skipVerboseSpace()
        let isInverted = skip("^")
        var set = ScalarSet.none
        var pending: Operator?
        var isFirst = true
        repeat {
            // Fold case before applying operators, so that `[a-z&&A-Z]` matches all letters when
            // case is ignored.
            let items = folded(try classItems(isFirst: isFirst, since: start))
            set = pending.map { $0.apply(set, items) } ?? items
            isFirst = false
            pending = classOperator()
        } while pending != nil
        guard skip("]") else { throw PatternError("unclosed class", at: start) }
        depth -= 1
        return isInverted ? set.inverted : set
    }

    private enum Operator {
        case intersection, difference, symmetricDifference

        func apply(_ left: ScalarSet, _ right: ScalarSet) -> ScalarSet {
            switch self {
            case .intersection: left.intersection(right)
            case .difference: left.subtracting(right)
            case .symmetricDifference:
                left.union(right).subtracting(left.intersection(right))
            }
        }
    }

    private mutating func classOperator() -> Operator? {
        guard next + 1 < scalars.count, scalars[next] == scalars[next + 1] else { return nil }
        let found: Operator? =
            switch scalars[next] {
            case "&": .intersection
            case "-": .difference
            case "~": .symmetricDifference
            default: nil
            }
        if found != nil { next += 2 }
        return found
    }

    private var isAtOperator: Bool {
        guard next + 1 < scalars.count, scalars[next] == scalars[next + 1] else { return false }
        return scalars[next] == "&" || scalars[next] == "-" || scalars[next] == "~"
    }

    /// Parses the items up to the next operator or the closing bracket, and returns their union.
    private mutating func classItems(
        isFirst: Bool, since start: Int
    ) throws(PatternError) -> ScalarSet {
        var ranges: [ClosedRange<UInt32>] = []
        skipVerboseSpace()
        // Leading hyphens and a leading `]` are literals.
        if isFirst {
            while skip("-") {
                ranges.append(45...45)
                skipVerboseSpace()
            }
            if ranges.isEmpty, skip("]") { ranges.append(93...93) }
        }
        while true {
            skipVerboseSpace()
            guard let scalar = peek else { throw PatternError("unclosed class", at: start) }
            if scalar == "]" || isAtOperator && !flags.isIRegexp { break }
            if scalar == "[" {
                next += 1
                if let set = try posixClass() {
                    ranges += set.ranges
                } else {
                    ranges += try characterClass().ranges
                }
            } else {
                ranges += try classItem(since: start)
            }
        }
        try charge(ranges.count)
        return ScalarSet(ranges)
    }

    /// Adds `ranges` to the number of scalar ranges that the pattern has built, which
    /// `PatternLimits.maxClassRanges` bounds, because even a short pattern can build many large
    /// character classes.
    private mutating func charge(_ ranges: Int) throws(PatternError) {
        classRangeCount += flags.ignoresCase ? 2 * ranges : ranges
        guard classRangeCount <= PatternLimits.maxClassRanges else {
            throw PatternError(
                "pattern is too large: too many or too large character classes", at: next,
                isOverLimit: true)
        }
    }

    /// Parses one class item: a scalar, a range, or a class escape such as `\d`.
    private mutating func classItem(
        since start: Int
    ) throws(PatternError) -> [ClosedRange<UInt32>] {
        let first = next
        guard case .scalar(let low) = try rangeEndpoint(since: start) else {
            next = first + 1
            return try escapedSet()?.ranges ?? []
        }
        skipVerboseSpace()
        let hyphen = next
        guard skip("-") else { return [low...low] }
        skipVerboseSpace()
        guard let scalar = peek, scalar != "]", scalar != "-" else {
            next = hyphen
            return [low...low]
        }
        guard case .scalar(let high) = try rangeEndpoint(since: start), low <= high else {
            throw PatternError("invalid character class range", at: first)
        }
        return ScalarSet.withoutSurrogates(low...high)
    }

    private enum RangeEndpoint {
        case scalar(UInt32)
        case set
    }

    private mutating func rangeEndpoint(since start: Int) throws(PatternError) -> RangeEndpoint {
        guard let scalar = take() else { throw PatternError("unclosed class", at: start) }
        guard scalar == "\\" else { return .scalar(scalar.value) }
        if try escapedSet() != nil { return .set }
        return .scalar(try escapedScalar().value)
    }

    /// Parses `[:alpha:]` or `[:^alpha:]` after its first bracket. Returns nil, consuming nothing,
    /// for any other nested class.
    private mutating func posixClass() throws(PatternError) -> ScalarSet? {
        let start = next
        guard skip(":") else { return nil }
        let isInverted = skip("^")
        var name = ""
        while let scalar = peek, ("a"..."z").contains(scalar) {
            name.unicodeScalars.append(scalar)
            next += 1
        }
        guard skip(":"), skip("]") else {
            next = start
            return nil
        }
        guard let set = UnicodeSets.posix(name) else {
            throw PatternError("unknown class [:\(name):]", at: start)
        }
        return isInverted ? set.inverted : set
    }
}
