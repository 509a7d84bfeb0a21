# The self-test of a process-tree sandbox. It runs inside one, prints a line for everything that it can do and must not or cannot do and
# must, and then prints "done".
#
# Arguments: a file of the agent, a port on which the agent listens, and the limit of processes (0: not enforced by the kernel).
use v5.14;
$| = 1;
my ($secret, $port, $limit) = @ARGV;
my ($AF_UNIX, $AF_INET, $SOCK_STREAM) = (1, 2, 1);

sub contents { open my $file, '<', $_[0] or return ''; local $/; return <$file> // '' }
sub names { opendir my $folder, $_[0] or return; return grep { /^\d+$/ } readdir $folder }
sub opens { open my $file, $_[0], $_[1] }

# The fourth descriptor is that of the listing itself.
say 'inherits descriptors' if names('/proc/self/fd') > 4;
say 'sees other processes' if names('/proc') > 2;
say 'reads files that it was not given' if opens('<', $secret);
say "writes to $_" for grep { opens('>', "$_/corpgrid-sandbox-test") && unlink "$_/corpgrid-sandbox-test" } qw(/ /usr /etc /dev /corpgrid/in);
say 'changes settings of the kernel' if opens('+<', '/proc/sys/kernel/core_pattern');
say 'changes the devices of this machine' if chmod((stat '/dev/null')[2] & 07777, '/dev/null');
say 'reaches its supervisor' if opens('<', '/proc/1/environ') || defined readlink '/proc/1/fd/1';
my $status = contents('/proc/self/status');
say 'has privileges' if $< == 0 || $status !~ /^CapPrm:\s*0+$/m || $status !~ /^NoNewPrivs:\s*1$/m;
say 'may use every system call' if $status !~ /^Seccomp:\s*2$/m;
my $socket;
say 'reaches the network' if socket($socket, $AF_INET, $SOCK_STREAM, 0) && connect $socket, pack 'S n C4 x8', $AF_INET, $port, 127, 0, 0, 1;

say "cannot write to $_" for grep { !opens('>', "$_/file") } qw(/work /tmp /dev/shm);
say 'cannot open a local socket' unless socket my $local, $AF_UNIX, $SOCK_STREAM, 0;
say 'cannot run a pipeline' if `echo a | cat` ne "a\n";

# The children wait for the end of this pipe. Their number is bounded even if the limit does not hold.
pipe my $wait, my $release;
my $children = 0;
while ($children < $limit + 4) {
  my $pid = fork // last;
  if ($pid == 0) { close $release; sysread $wait, my $byte, 1; exit }
  $children += 1;
}
close $release;
1 while wait > 0;
say 'starts more processes than it may' if $limit > 0 && $children > $limit;
say 'done';
