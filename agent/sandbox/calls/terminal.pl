# Pseudo-terminals: that of an entered command, and the standard input of a command whose user's is a terminal.

my ($O_RDWR, $O_NOCTTY, $IUTF8, $TCIFLUSH) = (2, 0x100, 0x4000, 0);
my ($TCGETS, $TCSETS, $TCFLSH, $TIOCSCTTY, $TIOCSWINSZ) = (0x5401, 0x5402, 0x540b, 0x540e, 0x5414);
my ($TIOCGPTN, $TIOCSPTLCK, $NOTIF_ADDFD, $SIGALRM_BIT) = (0x80045430, 0x40045431, 0x40182103, 1 << 13);
my ($LOOK_SECONDS, $PATIENT_LOOKS, $MAX_READS) = (0.5, 40, 30);
my %WAITING_CALLS = $ARCH eq 'x64'
  ? (0 => 'read', 19 => 'read', 7 => 'poll', 271 => 'ppoll', 23 => 'select', 270 => 'select', 232 => 'epoll', 281 => 'epoll', 441 => 'epoll', 61 => 'wait', 247 => 'wait')
  : (63 => 'read', 65 => 'read', 73 => 'ppoll', 72 => 'select', 22 => 'epoll', 441 => 'epoll', 260 => 'wait', 95 => 'wait');
# When to look at the command next, how much more often it seemed to wait for input than not, and whether that is settled.
my ($look_at, $idle_looks, $has_waited);
# How many ends of file the command has got.
my $reads;

sub resize { ioctl $_[0], $TIOCSWINSZ, my $size = pack 'S4', @_[1, 2], 0, 0 }

# The full sandbox has a devpts of its own, so it has no terminal of the machine.
sub open_terminal {
  my ($number, $settings) = ("\0" x 4, "\0" x 64);
  sysopen my $master, '/dev/ptmx', $O_RDWR | $O_NOCTTY or die "cannot open a terminal: $!\n";
  ioctl $master, $TIOCSPTLCK, $number;
  ioctl $master, $TIOCGPTN, $number;
  sysopen my $slave, '/dev/pts/' . unpack('L', $number), $O_RDWR | $O_NOCTTY or die "cannot open a terminal: $!\n";
  resize($master, @_);
  ioctl $slave, $TCGETS, $settings;
  substr $settings, 0, 4, pack 'L', unpack('L', $settings) | $IUTF8;
  ioctl $slave, $TCSETS, $settings;
  return ($master, $slave);
}

sub start_terminal {
  ($input_master, $input_terminal) = open_terminal(24, 80);
  ($look_at, $idle_looks, $has_waited, $reads) = now() + $LOOK_SECONDS;
  return '/proc/self/fd/' . fileno $input_terminal;
}

# Answers an open of /dev/tty. A controlling terminal would instead end the background processes together with the first one.
sub lend_terminal {
  my $flags = shift;
  sysopen my $terminal, '/proc/self/fd/' . fileno $input_terminal, $flags & ~$O_CLOEXEC | $O_NOCTTY or return;
  my $added = syscall $IOCTL, $listener, $NOTIF_ADDFD, pack 'Q x4 L x4 L', $call_id, fileno $terminal, $flags & $O_CLOEXEC;
  return $added < 0 ? () : $added;
}

sub command_processes { $$ == 1 ? other_processes() : descendants() }

# The descriptors for which a sleeping task waits. A call with a timeout only looks for a key, and ends without one.
sub awaited_descriptors {
  my ($pid, $name, @given) = @_;
  return $given[0] if $name eq 'read';
  return contents("/proc/$pid/fdinfo/$given[0]") =~ /^tfd:\s*(\d+)/mg if $name eq 'epoll';
  if ($name eq 'poll' && $given[2] & 0x80000000 || $name eq 'ppoll' && !$given[2]) {
    return unpack '(i x4)*', read_memory($pid, $given[0], 8 * ($given[1] & 0xff));
  }
  return if $name ne 'select' || !$given[1] || $given[4];
  my $set = read_memory($pid, $given[1], 8);
  return grep { $_ < $given[0] && vec $set, $_, 1 } 0 .. 63;
}

# Returns whether a task waits for the terminal while none works, and whether nothing else can wake the command.
sub waits_for_terminal {
  my $terminal = readlink '/proc/self/fd/' . fileno $input_terminal;
  my ($is_waiting, $is_stuck) = (0, 1);
  for my $pid (command_processes()) {
    for my $task (map { "/proc/$pid/task/$_" } names("/proc/$pid/task")) {
      my ($state, $handled) = contents("$task/status") =~ /^State:\s*(\w).*^SigCgt:\s*\w+(\w{4})$/ms;
      next if $state eq 'Z';
      my ($number, @given) = split ' ', contents("$task/syscall");
      my $name = $WAITING_CALLS{$number};
      # A task also sleeps while the supervisor has its call.
      return if $state ne 'S' || $number eq 'running' || !$name && $number && $CALLS[$number];
      my @awaited = map { readlink "/proc/$pid/fd/$_" } awaited_descriptors(0 + $pid, $name, map { hex } @given);
      $is_waiting ||= grep { $_ eq $terminal } @awaited;
      $is_stuck = 0 if hex($handled) & $SIGALRM_BIT;
      $is_stuck &&= $name eq 'wait' || $name ne 'epoll' && @awaited && !grep { $_ ne $terminal && !/^pipe:/ } @awaited;
    }
  }
  return $is_waiting, $is_stuck;
}

# Nobody can type, so each read gets an end of file. A command that keeps asking would never end.
sub end_input {
  vec(my $unread = '', fileno $input_terminal, 1) = 1;
  return if select $unread, undef, undef, 0;
  syswrite $input_master, "\4";
  kill $reads > 2 * $MAX_READS ? 'KILL' : 'HUP', command_processes() if ++$reads > $MAX_READS;
}

# Returns the seconds until the next call.
sub watch_terminal {
  my $rest = $look_at - now();
  return $rest if $rest > 0;
  # Nobody reads what the command writes to the terminal.
  ioctl $input_master, $TCFLSH, $TCIFLUSH;
  unless ($has_waited) {
    my ($is_waiting, $is_stuck) = waits_for_terminal();
    $idle_looks += $is_waiting ? 1 : $idle_looks && -1;
    # Another task may only pause, and end the command without the one that reads.
    $has_waited = $is_waiting && $is_stuck || $idle_looks >= $PATIENT_LOOKS;
  }
  end_input() if $has_waited;
  $rest = $has_waited ? $TICK_SECONDS : $LOOK_SECONDS;
  $look_at = now() + $rest;
  return $rest;
}
