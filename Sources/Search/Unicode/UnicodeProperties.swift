import Synchronization

/// Looks up the standard library's binary Unicode properties by name. Each set is built on first
/// use and then cached.
enum UnicodeProperties {
    private static let cache = Mutex<[String: ScalarSet]>([:])

    static func named(_ name: String) -> ScalarSet? {
        if let known = cache.withLock({ $0[name] }) { return known }
        // A scan is too slow to hold the lock.
        guard let set = scan(name) else { return nil }
        cache.withLock { $0[name] = set }
        return set
    }

    private static func scan(_ name: String) -> ScalarSet? {
        switch name {
        case "alphabetic", "alpha": UnicodeSets.scan { $0.isAlphabetic }
        case "asciihexdigit", "ahex": UnicodeSets.scan { $0.isASCIIHexDigit }
        case "bidicontrol", "bidic": UnicodeSets.scan { $0.isBidiControl }
        case "bidimirrored", "bidim": UnicodeSets.scan { $0.isBidiMirrored }
        case "cased": UnicodeSets.scan { $0.isCased }
        case "caseignorable", "ci": UnicodeSets.scan { $0.isCaseIgnorable }
        case "changeswhenlowercased", "cwl": UnicodeSets.scan { $0.changesWhenLowercased }
        case "changeswhenuppercased", "cwu": UnicodeSets.scan { $0.changesWhenUppercased }
        case "changeswhentitlecased", "cwt": UnicodeSets.scan { $0.changesWhenTitlecased }
        case "changeswhencasefolded", "cwcf": UnicodeSets.scan { $0.changesWhenCaseFolded }
        case "changeswhencasemapped", "cwcm": UnicodeSets.scan { $0.changesWhenCaseMapped }
        case "dash": UnicodeSets.scan { $0.isDash }
        case "defaultignorablecodepoint", "di": UnicodeSets.scan { $0.isDefaultIgnorableCodePoint }
        case "deprecated", "dep": UnicodeSets.scan { $0.isDeprecated }
        case "diacritic", "dia": UnicodeSets.scan { $0.isDiacritic }
        case "emoji": UnicodeSets.scan { $0.isEmoji }
        case "emojimodifier", "emod": UnicodeSets.scan { $0.isEmojiModifier }
        case "emojimodifierbase", "ebase": UnicodeSets.scan { $0.isEmojiModifierBase }
        case "emojipresentation", "epres": UnicodeSets.scan { $0.isEmojiPresentation }
        case "extender", "ext": UnicodeSets.scan { $0.isExtender }
        case "graphemebase", "grbase": UnicodeSets.scan { $0.isGraphemeBase }
        case "graphemeextend", "grext": UnicodeSets.scan { $0.isGraphemeExtend }
        case "hexdigit", "hex": UnicodeSets.scan { $0.isHexDigit }
        case "idcontinue", "idc": UnicodeSets.scan { $0.isIDContinue }
        case "idstart", "ids": UnicodeSets.scan { $0.isIDStart }
        case "ideographic", "ideo": UnicodeSets.scan { $0.isIdeographic }
        case "joincontrol", "joinc": UnicodeSets.scan { $0.isJoinControl }
        case "logicalorderexception", "loe": UnicodeSets.scan { $0.isLogicalOrderException }
        case "lowercase", "lower": UnicodeSets.scan { $0.isLowercase }
        case "math": UnicodeSets.scan { $0.isMath }
        case "noncharactercodepoint", "nchar": UnicodeSets.scan { $0.isNoncharacterCodePoint }
        case "patternsyntax", "patsyn": UnicodeSets.scan { $0.isPatternSyntax }
        case "patternwhitespace", "patws": UnicodeSets.scan { $0.isPatternWhitespace }
        case "quotationmark", "qmark": UnicodeSets.scan { $0.isQuotationMark }
        case "radical": UnicodeSets.scan { $0.isRadical }
        case "sentenceterminal", "sterm": UnicodeSets.scan { $0.isSentenceTerminal }
        case "softdotted", "sd": UnicodeSets.scan { $0.isSoftDotted }
        case "unifiedideograph", "uideo": UnicodeSets.scan { $0.isUnifiedIdeograph }
        case "uppercase", "upper": UnicodeSets.scan { $0.isUppercase }
        case "variationselector", "vs": UnicodeSets.scan { $0.isVariationSelector }
        case "xidcontinue", "xidc": UnicodeSets.scan { $0.isXIDContinue }
        case "xidstart", "xids": UnicodeSets.scan { $0.isXIDStart }
        default: nil
        }
    }
}
