# Follows network-namespace.pl. For each port that the agent sends, it returns a connection to the sandbox's loopback, or null.
my ($SOL_SOCKET, $SO_ERROR, $EINPROGRESS) = (1, 4, 115);

sub connect_to {
  my $address = shift;
  socket my $socket, unpack('S', $address), $STREAM | $NONBLOCKING, 0 or return;
  connect $socket, $address or $! == $EINPROGRESS or return;
  # Loopback answers at once, unless the program's backlog is full. The agent then waits for that connection.
  vec(my $writable, fileno $socket, 1) = 1;
  select undef, $writable, undef, 0.05;
  return unpack('i', getsockopt $socket, $SOL_SOCKET, $SO_ERROR) ? undef : $socket;
}

open my $channel, '+<&=', 3 or die "opening the channel: $!\n";
while (<$channel>) {
  my ($port) = /^(\d+)$/ or next;
  my $socket = connect_to(pack 'S n C4 x8', $AF_INET, $port, 127, 0, 0, 1) // connect_to(pack 'S n x19 C x4', $AF_INET6, $port, 1);
  $socket ? send_socket($socket, 'net.Socket', 'connected') : syswrite $channel, "null\n";
}
1;
