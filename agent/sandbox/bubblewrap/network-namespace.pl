# The start of the scripts that open sockets in a sandbox's network namespace. They run outside the sandbox, as the agent's user, who owns the
# sandbox's user namespace. So no process inside needs a capability. Like supervisor.pl, they load no module.
#
# PLAN has the architecture, a process of the sandbox, and the script's own steps.
use v5.14;

my ($arch, $pid, @steps) = split ' ', $ENV{PLAN};
my ($SETNS, $SENDMSG) = @{ { x64 => [308, 46], arm64 => [268, 211] }->{$arch} };
my ($AF_INET, $AF_INET6, $AF_NETLINK, $STREAM, $DATAGRAM, $NONBLOCKING) = (2, 10, 16, 1, 2, 0x800);
my ($NS_GET_USERNS, $CLONE_NEWUSER, $CLONE_NEWNET) = (0xb701, 0x10000000, 0x40000000);

# Sends it to descriptor 3, in the format of Node's IPC channel.
sub send_socket {
  my ($socket, $type, $message) = @_;
  my $text = qq({"cmd":"NODE_HANDLE","type":"$type","msg":"$message"}\n);
  my ($vector, $control) = (pack('P Q', $text, length $text), pack 'Q i i i x4', 20, 1, 1, fileno $socket);
  syscall($SENDMSG, 3, pack('x16 P Q P Q x8', $vector, 1, $control, length $control), 0) >= 0 or die "sendmsg: $!\n";
}

open my $network, '<', "/proc/$pid/ns/net" or die "opening the network namespace: $!\n";
(stat $network)[1] != (stat '/proc/self/ns/net')[1] or die "the sandbox has ended\n";
my $owner = ioctl $network, $NS_GET_USERNS, 0 or die "opening the user namespace: $!\n";
syscall($SETNS, 0 + $owner, $CLONE_NEWUSER) == 0 && syscall($SETNS, fileno $network, $CLONE_NEWNET) == 0 or die "setns: $!\n";
