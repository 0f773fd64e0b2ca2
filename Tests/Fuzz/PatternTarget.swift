import GrepvineDataTypes
import GrepvineDistCore

@testable import GrepvineSearch

/// Compiles the first part as a pattern and matches the second part with it. The low three bits of
/// the options select the pattern language, and the others are grep options.
enum PatternTarget: FuzzTarget {
    private enum Language: UInt8 {
        case redisGlob = 2
        case jsonPath, fixedString, accessRules, literalList
    }

    static func run(_ input: FuzzInput) {
        let subject = input[1]
        switch Language(rawValue: input.options & 7) {
        case .redisGlob: _ = RedisGlob.matches(input[0][...], subject[...])
        case .jsonPath: subject.withUnsafeBytes { checkPath(input.text(0), in: $0) }
        case .accessRules: checkAccess(rules: input.text(0), to: subject)
        case .fixedString: grep(input, isLiteral: true)
        case .literalList: checkList(input)
        case nil: grep(input, isLiteral: false)
        }
    }

    /// Requires that the prefilter and the fast path change no answer of the general evaluator.
    private static func checkPath(_ text: String, in document: UnsafeRawBufferPointer) {
        guard let filter = try? JSONFilter(text) else { return }
        _ = (filter.test(document, .fields), try? JSONQuery(text).ranges(in: document))
        guard let expected = filter.evaluateInFull(document) else { return }
        precondition(filter.test(document) == expected, "the fast path changed a verdict")
        var extractor = try? JSONExtractor(text)
        let outcome = extractor?.forEachValue(in: document, .json) { _ in }
        precondition(
            outcome != (expected ? .missing : .found), "a count and a test of existence disagree")
    }

    /// Applies ACL rules, and requires that storing the account changes no decision about a key.
    private static func checkAccess(rules: String, to key: [UInt8]) {
        var account = Account(name: "u")
        for rule in Account.joiningSelectors(rules.split(separator: " ").map(String.init)) {
            guard (try? account.apply(rule) { ["get", "set"].contains($0) }) != nil else { return }
        }
        guard let stored = Account(name: "u", encoded: account.encoded) else {
            preconditionFailure("a stored account cannot be loaded")
        }
        let operation = Operation(.get, database: 0, keys: [(key, .read)])
        let decisions = [account, stored].map { Permissions($0.selectors).denial(of: operation) }
        precondition(decisions[0] == decisions[1], "storing an account changed its rights")
        precondition(
            decisions[0] == nil || !Permissions(account.selectors).gettable.contains(key)
                || key.first == UInt8(ascii: "@"),
            "`allowsGet` allows a read that the general check refuses")
    }

    /// Requires that an alternation finds the same when a long literal makes it a `LiteralList`.
    private static func checkList(_ input: FuzzInput) {
        let filler = "|" + String(repeating: "z", count: PatternLimits.maxLength)
        let verdicts = [input.text(0), input.text(0) + filler].compactMap { pattern -> Bool? in
            var query = GrepQuery(pattern)
            query.options.ignoresCase = input.has(8)
            query.options.wholeWords = input.has(16)
            let document = input[1]
            guard var matcher = try? LineMatcher(query) else { return nil }
            return matcher.hasMatch(in: document.span.bytes)
        }
        precondition(Set(verdicts).count < 2, "the list and the automaton disagree")
    }

    private static func grep(_ input: FuzzInput, isLiteral: Bool) {
        var query = GrepQuery(input.text(0))
        query.options.isLiteral = isLiteral
        query.options.ignoresCase = input.has(8)
        query.options.wholeWords = input.has(16)
        query.options.inverted = input.has(32)
        query.options.endsLinesWithCRLF = input.has(64)
        query.contextBefore = input.has(128) ? 1 : 0
        guard var matcher = try? LineMatcher(query) else { return }
        _ = try? TrigramPlan(query)
        let document = input[1]
        let hit = matcher.search(document.span.bytes, key: GrepvineKey("k"), version: .zero)
        let hasMatch = matcher.hasMatch(in: document.span.bytes)
        precondition(hasMatch == (hit != nil), "search and hasMatch disagree")
    }

    static var seeds: [[UInt8]] {
        let text = "one Two\r\nthree_3 é ω\n\naab/c.txt"
        let regexes =
            #"two ^t.*3$ (a|b)+c? [^a-c\d]{2,3} (?i:\x{e9})\b [[:alpha:]&&[^x]] \p{Greek}"#
        return regexes.words.map { FuzzInput.seed(0, text: [$0, text]) } + [
            FuzzInput.seed(Language.fixedString.rawValue | 8, text: ["two", text]),
            FuzzInput.seed(Language.literalList.rawValue | 24, text: [#"two|c\.txt|É"#, text]),
            FuzzInput.seed(
                Language.accessRules.rawValue,
                text: ["on +@read -set %R~a[b-d]* &c? maxrps=5 (+get ~x*)", "ab"]),
            FuzzInput.seed(Language.redisGlob.rawValue, text: [#"a*[^b-d]?\*"#, "axxe1*"]),
            FuzzInput.seed(
                Language.jsonPath.rawValue,
                text: [#"$.a[1].b == "x""#, #"{"a":[1.5e3,{"b":"\u0078"}],"c":null}"#]),
            FuzzInput.seed(
                Language.jsonPath.rawValue,
                text: ["$.a[?match(@.b, $.p)]['b',-1,::2]", #"{"a":"[{\"b\":\"x\"}]","p":"."}"#]),
        ]
    }

    static let dictionary = #"""
        (?i) (?x) (?-u) (?s: (?P<a> \b \B \A \z \< \w \S \pL \x{10ffff} \xff [^ [:word:] && -- ~~
        {0} {2,} {1,64} *? ** {a,b} [*] .. != <= true null ſ K é
        [?@ [-1] [::-1] length( count( value( match( search(
        allkeys resetkeys allcommands +@all -@read %RW~ reset db=0,1 alldbs
        """#.words
}
