// Generates the tables of Unicode classes and case variants from the Swift standard library:
//     swiftc -O Scripts/unicode-tables.swift -o .build/unicode-tables
//     .build/unicode-tables > Sources/Search/Unicode/UnicodeClassTable.swift

/// The binary properties, by their names in patterns.
let properties: [(names: String, holds: KeyPath<Unicode.Scalar.Properties, Bool>)] = [
    ("alphabetic:alpha", \.isAlphabetic),
    ("asciihexdigit:ahex", \.isASCIIHexDigit),
    ("bidicontrol:bidic", \.isBidiControl),
    ("bidimirrored:bidim", \.isBidiMirrored),
    ("cased", \.isCased),
    ("caseignorable:ci", \.isCaseIgnorable),
    ("changeswhenlowercased:cwl", \.changesWhenLowercased),
    ("changeswhenuppercased:cwu", \.changesWhenUppercased),
    ("changeswhentitlecased:cwt", \.changesWhenTitlecased),
    ("changeswhencasefolded:cwcf", \.changesWhenCaseFolded),
    ("changeswhencasemapped:cwcm", \.changesWhenCaseMapped),
    ("dash", \.isDash),
    ("defaultignorablecodepoint:di", \.isDefaultIgnorableCodePoint),
    ("deprecated:dep", \.isDeprecated),
    ("diacritic:dia", \.isDiacritic),
    ("emoji", \.isEmoji),
    ("emojimodifier:emod", \.isEmojiModifier),
    ("emojimodifierbase:ebase", \.isEmojiModifierBase),
    ("emojipresentation:epres", \.isEmojiPresentation),
    ("extender:ext", \.isExtender),
    ("graphemebase:grbase", \.isGraphemeBase),
    ("graphemeextend:grext", \.isGraphemeExtend),
    ("hexdigit:hex", \.isHexDigit),
    ("idcontinue:idc", \.isIDContinue),
    ("idstart:ids", \.isIDStart),
    ("ideographic:ideo", \.isIdeographic),
    ("joincontrol:joinc", \.isJoinControl),
    ("logicalorderexception:loe", \.isLogicalOrderException),
    ("lowercase:lower", \.isLowercase),
    ("math", \.isMath),
    ("noncharactercodepoint:nchar", \.isNoncharacterCodePoint),
    ("patternsyntax:patsyn", \.isPatternSyntax),
    ("patternwhitespace:patws", \.isPatternWhitespace),
    ("quotationmark:qmark", \.isQuotationMark),
    ("radical", \.isRadical),
    ("sentenceterminal:sterm", \.isSentenceTerminal),
    ("softdotted:sd", \.isSoftDotted),
    ("unifiedideograph:uideo", \.isUnifiedIdeograph),
    ("uppercase:upper", \.isUppercase),
    ("variationselector:vs", \.isVariationSelector),
    ("xidcontinue:xidc", \.isXIDContinue),
    ("xidstart:xids", \.isXIDStart),
]

/// The general categories and their groups, by their names in patterns.
let categories: [(names: String, members: [Unicode.GeneralCategory])] = [
    ("lc:casedletter", [.uppercaseLetter, .lowercaseLetter, .titlecaseLetter]),
    (
        "l:letter",
        [.uppercaseLetter, .lowercaseLetter, .titlecaseLetter, .modifierLetter, .otherLetter]
    ),
    ("lu:uppercaseletter", [.uppercaseLetter]),
    ("ll:lowercaseletter", [.lowercaseLetter]),
    ("lt:titlecaseletter", [.titlecaseLetter]),
    ("lm:modifierletter", [.modifierLetter]),
    ("lo:otherletter", [.otherLetter]),
    ("m:mark", [.nonspacingMark, .spacingMark, .enclosingMark]),
    ("mn:nonspacingmark", [.nonspacingMark]),
    ("mc:spacingmark", [.spacingMark]),
    ("me:enclosingmark", [.enclosingMark]),
    ("n:number", [.decimalNumber, .letterNumber, .otherNumber]),
    ("nd:decimalnumber", [.decimalNumber]),
    ("nl:letternumber", [.letterNumber]),
    ("no:othernumber", [.otherNumber]),
    (
        "p:punctuation:punct",
        [
            .connectorPunctuation, .dashPunctuation, .openPunctuation, .closePunctuation,
            .initialPunctuation, .finalPunctuation, .otherPunctuation,
        ]
    ),
    ("pc:connectorpunctuation", [.connectorPunctuation]),
    ("pd:dashpunctuation", [.dashPunctuation]),
    ("ps:openpunctuation", [.openPunctuation]),
    ("pe:closepunctuation", [.closePunctuation]),
    ("pi:initialpunctuation", [.initialPunctuation]),
    ("pf:finalpunctuation", [.finalPunctuation]),
    ("po:otherpunctuation", [.otherPunctuation]),
    ("s:symbol", [.mathSymbol, .currencySymbol, .modifierSymbol, .otherSymbol]),
    ("sm:mathsymbol", [.mathSymbol]),
    ("sc:currencysymbol", [.currencySymbol]),
    ("sk:modifiersymbol", [.modifierSymbol]),
    ("so:othersymbol", [.otherSymbol]),
    ("z:separator", [.spaceSeparator, .lineSeparator, .paragraphSeparator]),
    ("zs:spaceseparator", [.spaceSeparator]),
    ("zl:lineseparator", [.lineSeparator]),
    ("zp:paragraphseparator", [.paragraphSeparator]),
    ("cc:control:cntrl", [.control]),
    ("cf:format", [.format]),
    ("co:privateuse", [.privateUse]),
    ("cn:unassigned", [.unassigned]),
    ("c:other", [.control, .format, .privateUse, .unassigned]),
]

let scalars = (0...0x10ffff as ClosedRange<UInt32>).compactMap(Unicode.Scalar.init)

/// Returns the entry for the scalars that satisfy `holds`, in the format that `UnicodeTable` reads.
func entry(_ names: String, _ holds: (Unicode.Scalar.Properties) -> Bool) -> String {
    var ranges: [(low: UInt32, high: UInt32)] = []
    for scalar in scalars where holds(scalar.properties) {
        if ranges.last?.high == scalar.value &- 1 {
            ranges[ranges.count - 1].high = scalar.value
        } else {
            ranges.append((scalar.value, scalar.value))
        }
    }
    var end: UInt32 = 0
    let parts = ranges.map { low, high in
        defer { end = high }
        return String(low - end, radix: 36)
            + (high > low ? "." + String(high - low, radix: 36) : "")
    }
    return names + ":" + parts.joined(separator: ",")
}

/// Returns the sets of scalars that are equal when case is ignored. Two scalars are equal if one is
/// the single-scalar lowercase or uppercase mapping of the other. The dotted İ and the dotless ı
/// equal only themselves, as in Unicode's table without the Turkic rules.
func orbits() -> [[UInt32]] {
    var orbitOfScalar: [UInt32: Set<UInt32>] = [:]
    for scalar in scalars where scalar.properties.changesWhenCaseMapped {
        guard scalar.value != 0x130, scalar.value != 0x131 else { continue }
        for mapping in [scalar.properties.lowercaseMapping, scalar.properties.uppercaseMapping] {
            let mapped = mapping.unicodeScalars.map(\.value)
            guard mapped.count == 1, mapped[0] != scalar.value else { continue }
            let joined = Set([scalar.value, mapped[0]].flatMap { orbitOfScalar[$0] ?? [$0] })
            for member in joined { orbitOfScalar[member] = joined }
        }
    }
    return Set(orbitOfScalar.values).map { $0.sorted() }.sorted { $0[0] < $1[0] }
}

func printTable(_ name: String, _ entries: [String]) {
    print("    static let \(name): StaticString = \"\"\"")
    var rest = entries.joined(separator: " ")[...]
    while !rest.isEmpty {
        let line = rest.prefix(90)
        rest = rest.dropFirst(90)
        print("        " + line + (rest.isEmpty ? "" : "\\"))
    }
    print("        \"\"\"")
}

let version = scalars.compactMap(\.properties.age).max { $0 < $1 }!
print(
    """
    /// The classes of Unicode \(version.major).\(version.minor), in the formats of `UnicodeTable`.
    /// Generated by `Scripts/unicode-tables.swift`; do not edit.
    enum UnicodeClassTable {
    """)
printTable("properties", properties.map { names, holds in entry(names) { $0[keyPath: holds] } })
printTable(
    "categories",
    categories.map { names, members in entry(names) { members.contains($0.generalCategory) } })
printTable("orbits", orbits().map { $0.map { String($0, radix: 36) }.joined(separator: ",") })
print("}")
