# Follows network-namespace.pl, and makes a sandbox's TCP connections end in the agent (direct-connections.ts). It changes only that
# namespace, which has no interface but loopback. The steps are `dns`, `route,ADDRESS,BITS` and `loopback,ADDRESS,PORT` (0: every port).
my ($NETLINK_ROUTE, $NETLINK_NETFILTER, $REQUEST, $CREATE_AND_ACKNOWLEDGE) = (0, 12, 1, 0xc05);
# By family: the option IP_TRANSPARENT, the address of the listener, and the offset and loopback prefix of a packet's destination.
my %FAMILIES = (
  $AF_INET => { option => [0, 19], listener => '127.255.255.254', own => '127.0.0.1', offset => 16, loopback => "\x7f" },
  $AF_INET6 => { option => [41, 75], listener => '100::1', own => '::1', offset => 24, loopback => "\0" x 15 . "\1" },
);
# No job can listen on this port, so the listener is never in its way.
my $PORT = 1;

sub bytes_of {
  return pack 'C4', split /\./, $_[0] if $_[0] !~ /:/;
  my ($head, $tail) = map { pack 'n*', map { hex } split /:/ } split(/::/, $_[0], -1), '';
  return $head . "\0" x (16 - length($head . $tail)) . $tail;
}

sub pass_socket {
  my ($family, $type, $address, $port) = @_;
  socket my $socket, $family, $type | $NONBLOCKING, 0 or die "socket: $!\n";
  my ($level, $option) = @{ $FAMILIES{$family}{option} };
  setsockopt $socket, $level, $option, 1 or die "setsockopt: $!\n";
  bind $socket, pack $family == $AF_INET ? 'S n a4 x8' : 'S n x4 a16 x4', $family, $port, bytes_of($address) or die "bind: $!\n";
  my $kind = $type == $STREAM ? 'net' : 'dgram';
  send_socket($socket, "$kind.Native", $kind);
}

# Netlink: linux/rtnetlink.h and linux/netfilter/nf_tables.h have the numbers.

sub attributes {
  my $bytes = '';
  while (my ($type, $value) = splice @_, 0, 2) {
    ($type, $value) = ($type | 0x8000, attributes(@$value)) if ref $value;
    $bytes .= pack 'S S a* x!4', 4 + length $value, $type, $value;
  }
  return $bytes;
}

sub message { pack 'L S S x8 a*', 16 + length $_[2], @_ }

sub request {
  my ($what, $protocol, $answers, @messages) = @_;
  socket my $socket, $AF_NETLINK, $DATAGRAM, $protocol or die "$what: $!\n";
  syswrite $socket, join '', @messages or die "$what: $!\n";
  for (1 .. $answers) {
    sysread $socket, my $answer, 65536 or die "$what: $!\n";
    die "$what: $!\n" if $! = -unpack 'x16 l', $answer;
  }
}

# `ip route add local ADDRESS/BITS dev lo src OWN`
sub add_route {
  my ($family, $address, $bits) = @_;
  my $route = pack('C8 x4', $family, $bits, 0, 0, 255, 3, 254, 2) . attributes(1, $address, 4, pack('L', 1), 7, bytes_of($FAMILIES{$family}{own}));
  request('adding a route', $NETLINK_ROUTE, 1, message(24, $CREATE_AND_ACKNOWLEDGE, $route));
}

sub word { pack 'N', shift }
sub expression { my $name = shift; (1, [1, "$name\0", 2, [@_]]) }
sub compare { expression('cmp', 1, word(1), 2, word($_[0] eq '==' ? 0 : 1), 3, [1, $_[1]]) }

# Compares bytes of the network (1) or transport (2) header.
sub header {
  my ($base, $offset, $operator, $value) = @_;
  return expression('payload', 1, word(1), 2, word($base), 3, word($offset), 4, word(length $value)), compare($operator, $value);
}

# A prerouting chain. TPROXY gives a connection to the listener, and keeps its destination as the local address.
sub add_rules {
  my ($family, @loopback) = @_;
  my ($listener, $offset, $prefix) = @{ $FAMILIES{$family} }{qw(listener offset loopback)};
  my @tproxy = (
    expression('immediate', 1, word(1), 2, [1, bytes_of($listener)]),
    expression('immediate', 1, word(2), 2, [1, pack 'n', $PORT]),
    expression('tproxy', 1, word($family), 2, word(1), 3, word(2)),
  );
  my @rules = ([header(1, $offset, '!=', $prefix), @tproxy]);
  # `socket transparent 0 accept`: on loopback, the job's own servers come first.
  push @rules, [expression('socket', 1, word(0), 2, word(1)), compare('==', "\0"), expression('immediate', 1, word(0), 2, [2, [1, word(1)]])] if @loopback;
  push @rules, [header(1, $offset, '==', $_->[0]), $_->[1] ? header(2, 2, '==', pack 'n', $_->[1]) : (), @tproxy] for @loopback;
  my $add = sub { my $type = shift; message(0xa00 | $type, $CREATE_AND_ACKNOWLEDGE, pack('C x3', $family) . attributes(1, "corpgrid\0", @_)) };
  my @added = ($add->(0), $add->(3, 3, "tcp\0", 4, [1, word(0), 2, word(0)], 7, "filter\0"), map { $add->(6, 2, "tcp\0", 4, $_) } @rules);
  my ($begin, $end) = map { message($_, $REQUEST, pack 'x2 n', 10) } 16, 17;
  request('adding a TPROXY rule of nftables', $NETLINK_NETFILTER, 0 + @added, $begin, @added, $end);
}

my $has_ipv6 = do { my $file; open($file, '<', '/proc/self/net/if_inet6') && <$file> };
my %loopback;
for my $step (@steps) {
  my ($kind, $text, $number) = split /,/, $step;
  if ($kind eq 'dns') { pass_socket($AF_INET, $DATAGRAM, '127.0.0.1', 53); next }
  my $family = $text =~ /:/ ? $AF_INET6 : $AF_INET;
  # A machine without IPv6 could not connect to such an address either.
  next if $family == $AF_INET6 && !$has_ipv6;
  push @{ $loopback{$family} }, $kind eq 'loopback' ? [bytes_of($text), $number] : ();
  add_route($family, bytes_of($text), $number) if $kind eq 'route';
}
for my $family (keys %loopback) {
  add_rules($family, @{ $loopback{$family} });
  pass_socket($family, $STREAM, $FAMILIES{$family}{listener}, $PORT);
}
