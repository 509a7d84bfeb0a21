# Finds the connections that the sandbox of a checked command without a network has prevented (checks.pl).

my ($AF_INET6, $DNS_PORT, $NO_SUCH_NAME, $NONBLOCKING_DATAGRAM) = (10, 53, 0x8583, 0x802);
# The machine's own services, which libraries try by themselves: users, names and ids, logs, the desktop, and the GPU driver.
my $OF_LIBRARIES = qr{^/dev/|^(?:/var)?/(?:run|lib|tmp)/(?:nscd|systemd|sss|samba|uuidd|dbus|avahi-daemon|cups|nvidia[^/]*)/};
my $OWN_HOST = qr{^job\z|(?:^|\.)localhost(?:\.localdomain)?\z|\.arpa\z};

# By port or path: the local addresses that did not answer, and those that the command has served at any time.
my (%unanswered, %served);

sub forget_connections {
  %unanswered = %served = ();
  undef $name_server;
}

sub unserved_addresses { sort map { $served{$_} ? () : $unanswered{$_} } keys %unanswered }

# The path of a socket, or a port and its IP address. It takes the parameters of a handler.
sub take_address {
  my ($pid, undef, undef, $address, $size) = @_;
  my $bytes = read_memory($pid, $address, $size & 0xff) . "\0" x 24;
  my ($family, $path) = unpack 'S Z*', $bytes;
  return $path =~ m{^/} ? $path : readlink("/proc/$pid/cwd") . "/$path" if $family == $AF_UNIX && $path ne '';
  my ($port, $short, $long) = unpack 'x2 n a4 a16', $bytes;
  ($family, $short) = ($AF_INET, $1) if $family == $AF_INET6 && $long =~ /^\0{10}\xff\xff(.{4})/s;
  return $port, join '.', unpack 'C4', $short if $family == $AF_INET;
  return if $family != $AF_INET6;
  return $port, '[' . sprintf('%x' . ':%x' x 7, unpack 'n8', $long) =~ s/(?:^|:)0(?::0)+(?::|\z)/::/r . ']';
}

sub is_tcp {
  my ($attribute, $protocol) = ('system.sockprotoname', "\0" x 32);
  syscall $NUMBER->{getxattr}, my $link = folder_link(@_), $attribute, $protocol, length $protocol;
  return $protocol =~ /^TCP/;
}

# No call names a port that the kernel has chosen.
sub has_listener {
  my $port = sprintf '%04X', shift;
  for my $table (qw(tcp tcp6)) {
    open my $rows, '<', "/proc/net/$table" or next;
    while (my $row = <$rows>) { return 1 if $row =~ /:$port \S+ 0A / }
  }
  return 0;
}

# The supervisor may not use the port of DNS, so it replaces the port in the resolver's address with that of its own socket.
sub redirect_resolver {
  my ($pid, $address) = @_;
  unless ($name_server) {
    socket my $socket, $AF_INET, $NONBLOCKING_DATAGRAM, 0 or return;
    bind $socket, pack 'S n C4 x8', $AF_INET, 0, 127, 0, 0, 1 or return;
    $name_server = $socket;
  }
  write_memory($pid, $address + 2, substr getsockname($name_server), 2, 2);
  # As a held call, it makes the supervisor return to its main loop, which then polls that socket.
  answer(@{ (hold_call())[0] }, undef);
}

sub answer_query {
  my $resolver = recv $name_server, my $query, 512, 0 or return;
  my ($id, $labels, $type) = $query =~ /^(..).{10}([^\0]*)(\0.{4})/s or return;
  send $name_server, pack('a2 n2 x6', $id, $NO_SUCH_NAME, 1) . $labels . $type, 0, $resolver;
  my $host = lc join '.', unpack '(C/a)*', $labels;
  tell_use('connection', $host) if $host =~ /^[\w.-]+\z/ && $host !~ $OWN_HOST;
}

$HANDLERS{serve} = sub {
  my ($place) = take_address(@_) or return;
  $served{$place} = 1 if keys %served < 0x10000;
  return;
};

$HANDLERS{connect} = sub {
  my ($pid, undef, $descriptor, $address) = @_;
  my ($place, $ip) = take_address(@_) or return;
  if (defined $ip && !is_tcp($pid, $descriptor)) {
    redirect_resolver($pid, $address) if $place == $DNS_PORT && $ip eq '127.0.0.1';
    return;
  }
  return tell_use('connection', "$ip:$place") if defined $ip && $ip !~ /^(?:127\.|0\.0\.0\.0|\[::1?\])/;
  return if $served{$place} || $unanswered{$place} || keys %unanswered >= $MAX_NAMES;
  if (defined $ip ? has_listener($place) : $place =~ $OF_LIBRARIES || $unvisited && $place =~ $unvisited || -S $place) { $served{$place} = 1 }
  else { $unanswered{$place} = defined $ip ? "$ip:$place" : $place }
  return;
};
