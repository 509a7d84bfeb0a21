# What the supervisors of bubblewrap and of the grade `own` share. It comes first in their text (../calls/supervisor-text.ts).
use v5.14;

my %SYSCALLS = (
  x64 => { close => 3, sigprocmask => 14, sendmsg => 46, wait4 => 61, setgroups => 116, setresuid => 117, setresgid => 119, prctl => 157,
    clock_gettime => 228, signalfd => 289, dup3 => 292, prlimit => 302, statx => 332, read => 0, mmap => 9, munmap => 11,
    sched_getaffinity => 204, ioprio_get => 252, sched_getattr => 315, utimensat => 280, setsid => 112,
    seccomp => 317, rename => 82, renameat2 => 316, link => 86, linkat => 265, capset => 126, openat => 257,
    ioctl => 16, recvmsg => 47, ppoll => 271, ptrace => 101, process_vm_readv => 310, process_vm_writev => 311, sendfile => 40,
    getxattr => 191, memfd_create => 319 },
  arm64 => { close => 57, sigprocmask => 135, sendmsg => 211, wait4 => 260, setgroups => 159, setresuid => 147, setresgid => 149, prctl => 167,
    clock_gettime => 113, signalfd => 74, dup3 => 24, prlimit => 261, statx => 291, read => 63, mmap => 222, munmap => 215,
    sched_getaffinity => 123, ioprio_get => 31, sched_getattr => 275, utimensat => 88, setsid => 157,
    seccomp => 277, rename => -1, renameat2 => 276, link => -1, linkat => 37, capset => 91, openat => 56,
    ioctl => 29, recvmsg => 212, ppoll => 73, ptrace => 117, process_vm_readv => 270, process_vm_writev => 271, sendfile => 71,
    getxattr => 8, memfd_create => 279 },
);
my $ARCH = $ARGV[0];
my $NUMBER = { %{ $SYSCALLS{$ARCH} }, landlock_create_ruleset => 444, landlock_add_rule => 445, landlock_restrict_self => 446 };
my %RLIMIT = (fsize => 1, stack => 3, core => 4, nproc => 6, nofile => 7, locks => 10, nice => 13, rtprio => 14);
my ($PR_SET_DUMPABLE, $PR_SET_NO_NEW_PRIVS, $CAPABILITY_VERSION_3, $SIG_BLOCK, $SIG_UNBLOCK) = (4, 38, 0x20080522, 0, 1);
my ($WNOHANG, $WALL, $O_CLOEXEC, $O_PATH, $AT_FDCWD, $CLOCK_MONOTONIC) = (1, 0x40000000, 0x80000, 0x200000, -100, 1);
my ($AF_UNIX, $AF_INET, $SOL_SOCKET, $SCM_RIGHTS, $EPERM, $ENOENT) = (1, 2, 1, 1, 1, 2);
my ($AT_SYMLINK_NOFOLLOW, $STATX_CTIME_AND_INO) = (0x100, 0x180);
my $ONLY_SIGCHLD = pack 'Q', 1 << 16;
my $TICK_SECONDS = 0.1;

sub now {
  my ($clock, $time) = (shift // $CLOCK_MONOTONIC, "\0" x 16);
  syscall $NUMBER->{clock_gettime}, $clock, $time;
  my ($seconds, $nanoseconds) = unpack 'q2', $time;
  return $seconds + $nanoseconds / 1e9;
}

sub call {
  my ($name, @arguments) = @_;
  my $result = syscall $NUMBER->{$name}, @arguments;
  $result >= 0 or die "$name: $!\n";
  return $result;
}

sub set_limit {
  my ($name, $value) = @_;
  my $old = "\0" x 16;
  syscall $NUMBER->{prlimit}, 0, $RLIMIT{$name}, 0, $old;
  my (undef, $hard) = unpack 'Q2', $old;
  $value = $hard if $value > $hard;
  my $new = pack 'Q2', $value, $name eq 'stack' ? $hard : $value;
  return if syscall($NUMBER->{prlimit}, 0, $RLIMIT{$name}, $new, 0) == 0;
  # Linux lets a process lower every limit. gVisor refuses those that it does not implement.
  die "cannot set the limit $name: $!\n" unless $! == $EPERM && $name =~ /^(?:locks|nice|rtprio)\z/;
}

sub names {
  opendir my $folder, $_[0] or return;
  return grep { $_ ne '.' && $_ ne '..' } readdir $folder;
}

# Lists parents before their children, whatever their ids. It signals each process before it lists its children, so that it cannot start
# more meanwhile.
sub descendants {
  my ($signal, @found) = (shift, $$);
  for (my $at = 0; $at < @found; $at++) {
    kill $signal, $found[$at] if $signal && $at > 0;
    for my $thread (names("/proc/$found[$at]/task")) {
      open my $children, '<', "/proc/$found[$at]/task/$thread/children" or next;
      push @found, split ' ', <$children>;
    }
  }
  shift @found;
  return @found;
}

# Only for the first process of a PID namespace.
sub other_processes { grep { /^\d+$/ && $_ != 1 } names('/proc') }

sub contents {
  open my $file, '<', $_[0] or return '';
  sysread $file, my $text, 4096;
  return $text // '';
}

# The inode and its change time, which no program can set back. Perl's lstat has only whole seconds. On a file
# system that has no more either, the result never repeats, so nothing is kept.
sub attributes {
  my ($path, $statx) = (shift, "\0" x 256);
  syscall $NUMBER->{statx}, $AT_FDCWD, $path, $AT_SYMLINK_NOFOLLOW, $STATX_CTIME_AND_INO, $statx;
  my ($inode, $seconds, $nanoseconds) = unpack 'x32 Q x56 q L', $statx;
  state $unique = 0;
  return $nanoseconds == 0 ? ++$unique : "$inode $seconds $nanoseconds";
}

sub write_all {
  my ($handle, $name, $bytes) = @_;
  for (my $at = 0; $at < length $bytes;) { $at += syswrite($handle, $bytes, length $bytes, $at) // die "cannot write $name: $!\n" }
}

sub send_descriptor {
  my ($socket, $descriptor, $text) = @_;
  my $vector = pack 'P Q', $text, length $text;
  my $control = pack 'Q i i i x4', 20, $SOL_SOCKET, $SCM_RIGHTS, $descriptor;
  call('sendmsg', $socket, pack('x16 P Q P Q x8', $vector, 1, $control, length $control), 0);
}

# Protocol

sub report { write_all(\*STDOUT, 'to the agent', pack '(a N/a*)*', @_) }

sub read_exactly {
  my ($size, $bytes) = (shift, '');
  # The end of the input means that the agent is gone. The command's processes end with the supervisor.
  sysread(STDIN, $bytes, $size - length $bytes, length $bytes) or exit 0 while length $bytes < $size;
  return $bytes;
}

sub receive { split /\0/, read_exactly(unpack 'N', read_exactly(4)), -1 }

# Removes a list that is preceded by its length from the front of the fields.
sub take_list { my $fields = shift; splice @$fields, 0, shift @$fields }
