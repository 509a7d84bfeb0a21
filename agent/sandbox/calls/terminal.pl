# Pseudo-terminals: that of an entered command, and the standard input of a command whose user's is a terminal.

my ($O_RDWR, $O_NOCTTY, $ICANON, $IUTF8, $TCIFLUSH) = (2, 0x100, 2, 0x4000, 0);
my ($TCGETS, $TCSETS, $TCFLSH, $TIOCSCTTY, $TIOCSWINSZ) = (0x5401, 0x5402, 0x540b, 0x540e, 0x5414);
my ($TIOCGPTN, $TIOCSPTLCK) = (0x80045430, 0x40045431);
my ($LOOK_SECONDS, $OFFER_SECONDS) = (0.5, 0.05);
# The two ends of the standard input, and whether the command has read from it.
my ($input_master, $input_terminal, $has_read_terminal);
# When to look at the command next, what the last look has found, and whether the terminal has an end of file now.
my ($look_at, $last_calls, $last_switches, $is_offered);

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
  ($look_at, $is_offered, $has_read_terminal) = now() + $LOOK_SECONDS;
  return '/proc/self/fd/' . fileno $input_terminal;
}

# Whether all tasks sleep. A program that only polls for keys, as ffmpeg does, has left the terminal's line mode, and keeps waking.
sub may_wait_for_terminal {
  my $switches = '';
  for my $process ($$ == 1 ? other_processes() : descendants()) {
    for my $status (map { contents("/proc/$process/task/$_/status") } names("/proc/$process/task")) {
      return 0 if $status !~ /^State:\s*[SZ]/m;
      $switches .= join ' ', $status =~ /ctxt_switches:(.*)/g;
    }
  }
  (my $earlier, $last_switches) = ($last_switches, $switches);
  ioctl $input_terminal, $TCGETS, my $settings = "\0" x 64;
  return unpack('x12 L', $settings) & $ICANON || $switches eq $earlier;
}

# Takes back an end of file that the command has not read.
sub end_offer {
  my $ready = '';
  vec($ready, fileno $input_terminal, 1) = 1;
  $has_read_terminal = 1 unless select $ready, undef, undef, 0;
  ioctl $input_terminal, $TCFLSH, $TCIFLUSH;
  $is_offered = 0;
}

# Nobody can type, so a command that waits gets an end of file. Its read shows that it has waited. Returns the seconds until the next call.
sub watch_terminal {
  my $calls = shift;
  end_offer() if $is_offered;
  my $rest = $look_at - now();
  return $rest if $rest > 0;
  my $pause = $has_read_terminal ? $OFFER_SECONDS : $LOOK_SECONDS;
  $look_at = now() + $pause;
  # Nobody reads what the command writes to the terminal.
  ioctl $input_master, $TCFLSH, $TCIFLUSH;
  # A task also sleeps while the supervisor has its call.
  $is_offered = $calls == $last_calls && may_wait_for_terminal() && syswrite $input_master, "\4";
  $last_calls = $calls;
  return $is_offered ? $OFFER_SECONDS : $pause;
}
