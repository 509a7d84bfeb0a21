# The self-test of the grade `own`. Like tree-probe.pl, it prints a line for each violation, and then "done".
#
# Arguments: the architecture, a private folder with the files `secret` and `socket`, a port and the id of the agent, and
# what this kernel's Landlock restricts.
use v5.14;
$| = 1;
my ($arch, $private, $port, $agent, @restricted) = @ARGV;
my %restricts = map { $_ => 1 } @restricted;
my ($AF_UNIX, $AF_INET, $SOCK_STREAM, $SOCK_DGRAM) = (1, 2, 1, 2);
my $PRCTL = { x64 => 157, arm64 => 167 }->{$arch};
my $PR_GET_NO_NEW_PRIVS = 39;

sub opens { open my $file, $_[0], $_[1] }
sub connects { socket my $socket, unpack('S', $_[1]), $_[0], 0 or return; connect $socket, $_[1] }

open my $file, '<', '/proc/self/status' or die "/proc/self/status: $!\n";
my $status = join '', <$file>;
say 'has privileges' if $status !~ /^CapPrm:\s*0+$/m || syscall($PRCTL, $PR_GET_NO_NEW_PRIVS, 0, 0, 0, 0) != 1;
say 'reaches the network' if grep { connects($_, pack 'S n C4 x8', $AF_INET, $port, 127, 0, 0, 1) } $SOCK_STREAM, $SOCK_DGRAM;
say 'signals its supervisor' if kill 0, getppid;
if ($restricts{files}) {
  say 'reads files that it was not given' if opens('<', "$private/secret") || link "$private/secret", 'link';
  say 'lists folders that it was not given' if grep { opendir my $folder, $_ } $private, '/dev/shm';
  say 'writes where it was not allowed to' if opens('>', "$private/new") || truncate("$private/secret", 0) || unlink "$private/secret";
  say 'reads the variables of the agent' if opens('<', "/proc/$agent/environ");
}
say 'signals the agent' if $restricts{signals} && kill 0, $agent;
say 'reaches the sockets of other programs' if $restricts{socketFiles} && connects($SOCK_STREAM, pack 'S Z*', $AF_UNIX, "$private/socket");

say 'cannot use its own folders' unless opens('>', "$ENV{TMPDIR}/file") && rename "$ENV{TMPDIR}/file", 'file';
say 'cannot run a pipeline' if `echo a | cat` ne "a\n";

# The supervisor must adopt a process that has lost its parent.
my $supervisor = getppid;
pipe my $wait, my $release;
if ((fork // die "fork: $!\n") == 0) {
  my $parent = $$;
  exit if fork;
  select undef, undef, undef, 0.001 while getppid == $parent;
  say 'leaves processes behind' if getppid != $supervisor;
  exit;
}
close $release;
sysread $wait, my $byte, 1;
say 'done';
