/// Looks up the standard library's binary Unicode properties by name. Each set is built on first
/// use and then cached.
enum UnicodeProperties {
    static func named(_ name: String) -> ScalarSet? {
        switch name {
        case "alphabetic", "alpha": alphabetic
        case "asciihexdigit", "ahex": asciiHexDigit
        case "bidicontrol", "bidic": bidiControl
        case "bidimirrored", "bidim": bidiMirrored
        case "cased": cased
        case "caseignorable", "ci": caseIgnorable
        case "changeswhenlowercased", "cwl": changesWhenLowercased
        case "changeswhenuppercased", "cwu": changesWhenUppercased
        case "changeswhentitlecased", "cwt": changesWhenTitlecased
        case "changeswhencasefolded", "cwcf": changesWhenCaseFolded
        case "changeswhencasemapped", "cwcm": changesWhenCaseMapped
        case "dash": dash
        case "defaultignorablecodepoint", "di": defaultIgnorableCodePoint
        case "deprecated", "dep": deprecated
        case "diacritic", "dia": diacritic
        case "emoji": emoji
        case "emojimodifier", "emod": emojiModifier
        case "emojimodifierbase", "ebase": emojiModifierBase
        case "emojipresentation", "epres": emojiPresentation
        case "extender", "ext": extender
        case "graphemebase", "grbase": graphemeBase
        case "graphemeextend", "grext": graphemeExtend
        case "hexdigit", "hex": hexDigit
        case "idcontinue", "idc": idContinue
        case "idstart", "ids": idStart
        case "ideographic", "ideo": ideographic
        case "joincontrol", "joinc": joinControl
        case "logicalorderexception", "loe": logicalOrderException
        case "lowercase", "lower": lowercase
        case "math": math
        case "noncharactercodepoint", "nchar": noncharacterCodePoint
        case "patternsyntax", "patsyn": patternSyntax
        case "patternwhitespace", "patws": patternWhitespace
        case "quotationmark", "qmark": quotationMark
        case "radical": radical
        case "sentenceterminal", "sterm": sentenceTerminal
        case "softdotted", "sd": softDotted
        case "unifiedideograph", "uideo": unifiedIdeograph
        case "uppercase", "upper": uppercase
        case "variationselector", "vs": variationSelector
        case "xidcontinue", "xidc": xidContinue
        case "xidstart", "xids": xidStart
        default: nil
        }
    }

    private static let alphabetic = UnicodeSets.scan { $0.isAlphabetic }
    private static let asciiHexDigit = UnicodeSets.scan { $0.isASCIIHexDigit }
    private static let bidiControl = UnicodeSets.scan { $0.isBidiControl }
    private static let bidiMirrored = UnicodeSets.scan { $0.isBidiMirrored }
    private static let cased = UnicodeSets.scan { $0.isCased }
    private static let caseIgnorable = UnicodeSets.scan { $0.isCaseIgnorable }
    private static let changesWhenLowercased = UnicodeSets.scan { $0.changesWhenLowercased }
    private static let changesWhenUppercased = UnicodeSets.scan { $0.changesWhenUppercased }
    private static let changesWhenTitlecased = UnicodeSets.scan { $0.changesWhenTitlecased }
    private static let changesWhenCaseFolded = UnicodeSets.scan { $0.changesWhenCaseFolded }
    private static let changesWhenCaseMapped = UnicodeSets.scan { $0.changesWhenCaseMapped }
    private static let dash = UnicodeSets.scan { $0.isDash }
    private static let defaultIgnorableCodePoint = UnicodeSets.scan {
        $0.isDefaultIgnorableCodePoint
    }
    private static let deprecated = UnicodeSets.scan { $0.isDeprecated }
    private static let diacritic = UnicodeSets.scan { $0.isDiacritic }
    private static let emoji = UnicodeSets.scan { $0.isEmoji }
    private static let emojiModifier = UnicodeSets.scan { $0.isEmojiModifier }
    private static let emojiModifierBase = UnicodeSets.scan { $0.isEmojiModifierBase }
    private static let emojiPresentation = UnicodeSets.scan { $0.isEmojiPresentation }
    private static let extender = UnicodeSets.scan { $0.isExtender }
    private static let graphemeBase = UnicodeSets.scan { $0.isGraphemeBase }
    private static let graphemeExtend = UnicodeSets.scan { $0.isGraphemeExtend }
    private static let hexDigit = UnicodeSets.scan { $0.isHexDigit }
    private static let idContinue = UnicodeSets.scan { $0.isIDContinue }
    private static let idStart = UnicodeSets.scan { $0.isIDStart }
    private static let ideographic = UnicodeSets.scan { $0.isIdeographic }
    private static let joinControl = UnicodeSets.scan { $0.isJoinControl }
    private static let logicalOrderException = UnicodeSets.scan { $0.isLogicalOrderException }
    private static let lowercase = UnicodeSets.scan { $0.isLowercase }
    private static let math = UnicodeSets.scan { $0.isMath }
    private static let noncharacterCodePoint = UnicodeSets.scan { $0.isNoncharacterCodePoint }
    private static let patternSyntax = UnicodeSets.scan { $0.isPatternSyntax }
    private static let patternWhitespace = UnicodeSets.scan { $0.isPatternWhitespace }
    private static let quotationMark = UnicodeSets.scan { $0.isQuotationMark }
    private static let radical = UnicodeSets.scan { $0.isRadical }
    private static let sentenceTerminal = UnicodeSets.scan { $0.isSentenceTerminal }
    private static let softDotted = UnicodeSets.scan { $0.isSoftDotted }
    private static let unifiedIdeograph = UnicodeSets.scan { $0.isUnifiedIdeograph }
    private static let uppercase = UnicodeSets.scan { $0.isUppercase }
    private static let variationSelector = UnicodeSets.scan { $0.isVariationSelector }
    private static let xidContinue = UnicodeSets.scan { $0.isXIDContinue }
    private static let xidStart = UnicodeSets.scan { $0.isXIDStart }
}
