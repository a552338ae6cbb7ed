# Reports which client connections to this host use TLS. The first argument lists etcd's client ports. The others are the
# ports of the clients to wait for. Prints a line for each live connection that carried data:
#   tls|plain|patroni CLIENT_ADDRESS CLIENT_PORT SERVER_ADDRESS SERVER_PORT
# Addresses are hexadecimal. No payload is printed or stored, and nothing is sent. Uses no module, so perl-base is enough.
use strict;

my @ports = split /,/, shift;
my %is_port = map { $_ => 1 } @ports;
my %awaited = map { $_ => 1 } @ARGV;
# Patroni's default loop_wait is 10 s.
my ($min_seconds, $max_seconds, $max_packets, $packet_bytes) = (3, 12, 200_000, 512);

# A classic BPF program, so that the kernel passes on only the start of the TCP packets of these ports.
my @filter = (
    [0x30, 0, 0, 0], [0x74, 0, 0, 4], [0x15, 0, 2, 4],    # if the IP version is 4
    [0xb1, 0, 0, 0], [0x05, 0, 0, 1],                     #     X = the header's length
    [0x01, 0, 0, 40],                                     # else X = 40
);
for my $offset (0, 2) {
    push @filter, [0x48, 0, 0, $offset], map { ([0x15, 0, 1, $_], [0x06, 0, 0, $packet_bytes]) } @ports;
}
push @filter, [0x06, 0, 0, 0];
my $program = join '', map { pack 'S C C L', @$_ } @filter;

# AF_PACKET, SOCK_DGRAM and ETH_P_ALL; then SOL_SOCKET and SO_ATTACH_FILTER.
socket(my $socket, 17, 2, unpack 'S', pack 'n', 3) or die "cannot open a packet socket: $!\n";
setsockopt($socket, 1, 26, pack 'S x![P] P', scalar @filter, $program) or die "cannot attach the filter: $!\n";

# Returns the source, the destination, the captured part of the TCP segment, and the segment's length.
sub parse_ip {
    my ($packet, $ethertype) = @_;
    return if length $packet < 40;
    if ($ethertype == 0x0800) {
        my ($first, $length, $fragment, $protocol, $from, $to) = unpack 'C x n x2 n x C x2 H8 H8', $packet;
        my $header = 4 * ($first & 15);
        return ($from, $to, substr($packet, $header), $length - $header) if $protocol == 6 && !($fragment & 0x1fff);
    } elsif ($ethertype == 0x86dd) {
        my ($length, $protocol, $from, $to) = unpack 'x4 n C x H32 H32', $packet;
        return ($from, $to, substr($packet, 40), $length) if $protocol == 6;
    }
    return;
}

# A segment can start in the middle of a message, and then shows nothing.
sub classify {
    my ($data, $length) = @_;
    return 'tls' if $data =~ /^[\x14-\x17]\x03[\x01-\x03][\x00-\x48]/;
    if ($data =~ m{^(?:GET|HEAD|POST|PUT|DELETE) /}) {
        return $data =~ m{\r\nuser-agent: Patroni/}i ? 'patroni' : 'plain';
    }
    # The preface of HTTP/2, or a whole frame with a known type and known flags.
    return 'plain' if $data =~ m{^PRI \* HTTP/2};
    my ($frame) = $data =~ /^\x00(..)[\x00-\x09][\x00\x01\x04\x05][\x00-\x7f].../s or return;
    return unpack('n', $frame) + 9 <= $length ? 'plain' : undef;
}

my ($started, %votes, %senders) = (time);
while ($max_packets > 0 && time - $started < (%awaited ? $max_seconds : $min_seconds)) {
    vec(my $readable = '', fileno $socket, 1) = 1;
    select($readable, undef, undef, 0.25) > 0 or next;
    my $link = recv($socket, my $packet, $packet_bytes, 0) or next;
    $max_packets--;

    my ($ethertype, $direction) = unpack 'x2 n x6 C', $link;
    my ($from, $to, $segment, $length) = parse_ip($packet, $ethertype) or next;
    next if length $segment < 20;
    my ($from_port, $to_port, $offset, $flags) = unpack 'n n x8 C C', $segment;
    my $header = 4 * ($offset >> 4);
    next if $flags & 4 || length $segment < $header;    # 4 is RST

    # PACKET_HOST is 0, and PACKET_OUTGOING is 4.
    my @ends = $direction == 0 && $is_port{$to_port} ? ($from, $from_port, $to, $to_port)
        : $direction == 4 && $is_port{$from_port} ? ($to, $to_port, $from, $from_port)
        : next;
    my $kind = classify(substr($segment, $header), $length - $header);
    $votes{"@ends"}{$kind}++ if $kind;
    $senders{"@ends"}{$direction} = 1;
    delete $awaited{$ends[1]} if is_live("@ends");
}

# After one end has lost power, the other retransmits for minutes. Only a reset answers that.
sub is_live { $votes{$_[0]} && keys %{ $senders{$_[0]} } == 2 }

# Encrypted bytes can resemble a header by chance, so the majority decides.
for my $ends (sort grep { is_live($_) } keys %votes) {
    my $votes = $votes{$ends};
    my ($kind) = sort { $votes->{$b} <=> $votes->{$a} || $b cmp $a } keys %$votes;
    print "$kind $ends\n";
}
