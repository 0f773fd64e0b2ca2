/// The commands of Valkey, Redis and their modules that Grepvine lacks. An ACL rule may deny them,
/// so that the rules of those servers can be copied. Any other unknown name may be a misspelling
/// of a command that the rule was meant to deny.
package enum MissingCommands {
    package static let names = Set(
        """
        acl|dryrun acl|genpass acl|load acl|save bgrewriteaof bgsave client|import-source
        client|pause client|unpause clusterscan cluster|addslots cluster|addslotsrange
        cluster|bumpepoch cluster|cancelslotmigrations cluster|count-failure-reports
        cluster|delslots cluster|delslotsrange cluster|failover cluster|flushslot cluster|flushslots
        cluster|forget cluster|getslotmigrations cluster|links cluster|meet cluster|migrateslots
        cluster|myshardid cluster|replicate cluster|reset cluster|saveconfig
        cluster|set-config-epoch cluster|setslot cluster|slot-stats cluster|syncslots commandlog
        command|getkeysandflags config|rewrite debug delex digest failover fcall fcall_ro
        function|delete function|dump function|help function|kill function|load function|restore
        function|stats hotkeys json.arrappend json.arrindex json.arrinsert json.arrlen json.arrpop
        json.arrtrim json.clear json.debug json.forget json.mset json.nummultby json.objkeys
        json.objlen json.resp json.strappend json.strlen json.toggle json.type lastsave
        latency|doctor latency|graph lolwut memory|doctor memory|help memory|malloc-stats
        memory|purge memory|stats migrate module|help module|load module|loadex module|unload msetex
        object|freq object|idletime pfdebug pfselftest psync pubsub|help replconf replicaof save
        script|debug script|help script|show sentinel shutdown slaveof swapdb sync vadd vcard vdim
        vemb vgetattr vinfo vismember vlinks vrandmember vrem vsetattr vsim waitaof xackdel xdelex
        xgroup|help xinfo|help
        """.split(whereSeparator: \.isWhitespace).map(String.init))

    private static let modules = ["bf.", "cf.", "cms.", "ft.", "tdigest.", "topk.", "ts."]

    /// Returns whether a name in lower case, such as `debug` or `config|rewrite`, is one of them.
    static func contains(_ name: String) -> Bool {
        // `names` does not list the subcommands of a command that is missing as a whole.
        names.contains(name) || names.contains(String(name.prefix { $0 != "|" }))
            || modules.contains { name.utf8.starts(with: $0.utf8) }
    }
}
