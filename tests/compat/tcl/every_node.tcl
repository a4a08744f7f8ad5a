# Settings for every node of a cluster. `three.py` adds this to the suite's client, in the working copy.
#
# CONFIG SET replicates only some options; the others, and the switches of DEBUG, change the node that is asked. The suite
# means the whole cluster, so the other nodes are told first, with CONFIG SET-LOCAL, and the suite's own node then answers.
# What names a place of one node, such as its port, is said to that node alone. Two options differ between the nodes:
# Nodes use memory differently, and the suite reckons `maxmemory` from what its own node uses: others are left as much room.
# Other nodes count as replicas, of which the suite thinks that it has none: it means so many beside them.
# Directories are each node's own, too: a file that the suite puts in place to have it loaded is put there for all.

namespace eval every_node {
    variable links
    array set links {}
    variable of_one_node {port tls-port bind bind-source-addr unixsocket dir dbfilename logfile pidfile}
    variable switches {set-active-expire quicklist-packed-threshold pause-cron set-disable-deny-scripts}
}

proc every_node::concerns_all {method arguments} {
    variable of_one_node
    variable switches
    set first [string tolower [lindex $arguments 0]]
    switch -- [string tolower $method] {
        config {
            if {$first ne "set"} { return 0 }
            foreach {name value} [lrange $arguments 1 end] {
                if {[string tolower $name] in $of_one_node} { return 0 }
            }
            return 1
        }
        debug { return [expr {$first in $switches}] }
    }
    return 0
}

# Says it to one node, and waits until that has answered. What is wrong with it the suite's own node says, too.
proc every_node::tell {port words} {
    variable links
    if {[info exists links($port)] && ([catch {ask $port $words} answer] || [eof $links($port)])} {
        # A test has closed all clients of the node.
        catch {close $links($port)}
        unset links($port)
    }
    if {[info exists answer] && [info exists links($port)]} { return $answer }
    return [ask $port $words]
}

proc every_node::ask {port words} {
    variable links
    if {![info exists links($port)]} {
        set links($port) [socket 127.0.0.1 $port]
        fconfigure $links($port) -translation binary
    }
    set command "*[llength $words]\r\n"
    foreach word $words { append command "$[string length $word]\r\n$word\r\n" }
    puts -nonewline $links($port) $command
    flush $links($port)
    set answer [gets $links($port)]
    if {[string index $answer 0] ne "$"} { return $answer }
    return [read $links($port) [expr {[string trim [string range $answer 1 end]] + 2}]]
}

# What counts against `maxmemory` at a node.
proc every_node::used_memory {port} {
    set memory [tell $port {INFO memory}]
    regexp {used_memory:(\d+)} $memory _ used
    regexp {mem_not_counted_for_evict:(\d+)} $memory _ uncounted
    return [expr {$used - $uncounted}]
}

# The same for a node with this port, where `own` is that of the suite.
proc every_node::translated {port own words} {
    set limit [lindex $words 3]
    if {[string tolower [lrange $words 0 2]] eq "config set min-replicas-to-write" && $limit > 0} {
        return [lreplace $words 3 3 [expr {$limit + [llength $::every_node::others]}]]
    }
    if {[string tolower [lrange $words 0 2]] ne "config set maxmemory" || ![string is wideinteger -strict $limit]} {
        return $words
    }
    if {$limit > 1024} { incr limit [expr {[used_memory $port] - [used_memory $own]}] }
    return [lreplace $words 3 3 $limit]
}

# Copies dump.rdb of the node with this port to the others. Theirs may be a second name of a snapshot, so it is not written over.
proc every_node::share_dump {own} {
    foreach port $::every_node::others {
        set target [dict get $::every_node::directories $port]/dump.rdb
        file delete $target
        file copy [dict get $::every_node::directories $own]/dump.rdb $target
    }
}

rename ::redis::__dispatch__raw__ ::redis::__dispatch_to_one__
proc ::redis::__dispatch__raw__ {id method arguments} {
    if {[every_node::concerns_all $method $arguments]} {
        set words [list $method {*}$arguments]
        set own [lindex $::redis::addr($id) 1]
        foreach port $::every_node::others {
            set told [every_node::translated $port $own $words]
            if {[string tolower $method] eq "config"} { set told [lreplace $told 1 1 set-local] }
            every_node::tell $port $told
        }
        # A value that is no number changes nothing, and stays a CONFIG SET: a follower cannot forward SET-LOCAL in a MULTI.
        if {[regexp -nocase {^config set (maxmemory|min-replicas-to-write) \d} $words]} {
            set arguments [lreplace $arguments 0 0 set-local]
        }
    }
    if {$method eq "debug" && $arguments eq {reload nosave}} { every_node::share_dump [lindex $::redis::addr($id) 1] }
    tailcall ::redis::__dispatch_to_one__ $id $method $arguments
}
