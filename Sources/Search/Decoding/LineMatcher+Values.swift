package import GrepvineDistCore

/// The search of a stored string for any `GrepQuery.Target`.
extension LineMatcher {
    /// Appends the hit of a value and returns true, if it has one after `position`. An unreadable
    /// or untested value without a hit gets an entry with no matching lines.
    ///
    /// - Parameter forms: The value's forms, if they are known.
    package mutating func search(
        value: UnsafeRawBufferPointer, forms: ValueForms? = nil, key: UnsafeRawBufferPointer,
        version: Version,
        after position: GrepPosition?, into hits: inout HitList
    ) -> Bool {
        func search(_ text: UnsafeRawBufferPointer, _ decoded: DecodedText?, passes: Bool?) -> Bool
        {
            let encodings = decoded?.encodings ?? []
            guard let passes else {
                guard unsafe hasMatch(text), !isStopped, !encodings.isUnreadable else {
                    return false
                }
                unsafe hits.append(
                    key: key, version: version, matchingLines: 0, encodings: .untested)
                return true
            }
            guard passes else { return false }
            originals = decoded?.originals
            defer { originals = nil }
            return unsafe self.search(
                text.bytes, key: key, version: version, after: position, hasPassedFilter: true,
                encodings: encodings, into: &hits)
        }
        let value = unsafe query.target == .keys ? Self.name(of: key) : value
        let forms = query.decodesValues ? unsafe forms ?? ValueForms(of: value) : .plain
        guard forms == .encoded else {
            guard query.target != .unreadableValues else { return false }
            guard forms != .plain, let text = unsafe respell(value) else {
                return unsafe search(value, nil, passes: hasFilter ? selects(value) : true)
            }
            let passes = unsafe passesFilter(value)
            return unsafe text.bytes.withUnsafeBytes { unsafe search($0, text, passes: passes) }
        }
        let decoded = unsafe DecodedValue(value)
        if let (text, passes) = textToSearch(in: decoded),
            unsafe text.bytes.withUnsafeBytes({ unsafe search($0, text, passes: passes) })
        {
            return true
        }
        guard !decoded.failures.isEmpty, !isStopped else { return false }
        let lines = query.target == .unreadableValues ? 1 : 0
        unsafe hits.append(
            key: key, version: version, matchingLines: lines, encodings: decoded.encodings)
        return true
    }

    /// Returns the text that decides about a value's hit, or nil if it cannot have one. `passes` is
    /// true, or nil if a condition could not test the value.
    package mutating func textToSearch(in value: DecodedValue) -> (
        text: DecodedText, passes: Bool?
    )? {
        // What could not be read may hold a match.
        guard query.target == .values, query.requiresMatchingLine || value.failures.isEmpty
        else { return nil }
        let (text, isMatch) = text(of: value)
        guard isMatch || !query.requiresMatchingLine, meetsConditions(decoded: value) else {
            return nil
        }
        if value.exceedsTranscodingLimit, query.testsAbsence { return (text, nil) }
        let passes = testPath(on: value.content)
        return passes == false ? nil : (text, passes)
    }

    /// Whether the pattern matches the same lines whether or not quotation marks are escaped.
    package var ignoresEscapedQuotes: Bool { !finder.significantEscapes.contains(0x22, 0x22) }

    /// Returns the innermost layer that has a matching line, or else the decoded text, with its
    /// lines spelled so that they match. `isMatch` ignores the query's inversion.
    package mutating func text(of value: DecodedValue) -> (text: DecodedText, isMatch: Bool) {
        var chosen = (text: value.layers[value.layers.count - 1].text, isMatch: false)
        for (depth, layer) in value.layers.reversed().enumerated()
        where !layer.isCompressed || !query.options.inverted {
            let expansions = layer.expansions.filter {
                unsafe $0.bytes.withUnsafeBytes {
                    unsafe finder.hasMatchingLine($0) || respell($0) != nil
                }
            }
            var text =
                unsafe layer.text.bytes.withUnsafeBytes { unsafe respell($0, expansions) }
                ?? layer.text
            guard unsafe text.bytes.withUnsafeBytes({ unsafe finder.hasMatchingLine($0) }) else {
                continue
            }
            // Any short word occurs by chance in the base64 that stands for an image.
            if let rest = layer.withoutBinary,
                unsafe !rest.withUnsafeBytes({ unsafe matchesAnySpelling(of: $0) }),
                unsafe layer.text.bytes.withUnsafeBytes({ unsafe matchesAnySpelling(of: $0) })
            {
                chosen.text.bytes = rest
                continue
            }
            text.encodings.formUnion(layer.text.encodings)
            // A serialized value is one line, which has matched, whatever bytes it is stored in.
            if query.options.inverted, depth > 0, !value.serializers.isEmpty {
                text = DecodedText(bytes: [], encodings: [])
            }
            chosen = (text, true)
            break
        }
        chosen.text.encodings.formUnion(value.failures)
        return chosen
    }

    /// Calls `LineSpeller.respell` with this matcher's pattern.
    package mutating func respell(
        _ text: UnsafeRawBufferPointer, _ expansions: [DecodedText] = [], isProbe: Bool = false
    ) -> DecodedText? {
        unsafe speller.respell(text, expansions, isProbe: isProbe, &finder)
    }

    /// Returns a stored key without the prefix of its database.
    package static func name(of key: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
        guard unsafe key.first == UInt8(ascii: "@") else { return unsafe key }
        let bytes = unsafe Array(key)
        let name =
            DatabaseKeyPrefix.name(of: bytes, in: DatabaseKeyPrefix.number(of: bytes)) ?? bytes
        return unsafe key.part(key.count - name.count..<key.count)
    }
}

extension GrepQuery {
    /// Whether a value can be selected because a pattern does not match it.
    package var testsAbsence: Bool { !requiresMatchingLine || !filter.excluded.isEmpty }

    /// Whether the search looks beyond the stored bytes of values.
    package var decodesValues: Bool {
        target == .unreadableValues || target == .values && !selectsEveryDocument
    }
}
