# Gives a command a standard input of the type that the user's has, because programs such as ripgrep and git choose by it what they read.

my ($SEALABLE_CLOEXEC, $F_ADD_SEALS, $ALL_SEALS, $FIONREAD, $FIONBIO) = (3, 1033, 15, 0x541b, 0x5421);
# What the command has in place of an input that was not sent, and the read end of its pipe.
my ($unsent_input, $input_pipe);
# The file of the input, and the write end of the pipe until that has got all of the file.
my ($input_file, $input_writer);
# The two ends of a terminal (terminal.pl).
my ($input_master, $input_terminal);

# Returns the path of the input. The flags are those of `CommandChecks` in ../process-tree.ts.
sub start_input {
  my ($path, $is_unsent, $type, $size, $has_terminal) = @_;
  ($unsent_input, $input_pipe, $input_file, $input_writer, $input_master, $input_terminal) = ();
  start_terminal() if $has_terminal || $type eq 'terminal';
  $is_unsent &&= !-s $path;
  return pipe_input($path, $is_unsent) if $type eq 'pipe';
  return $path if -s $path;
  return '/proc/self/fd/' . fileno $input_terminal if $type eq 'terminal';
  return '/dev/null' unless $type || $is_unsent;
  # Every read of a file in memory sets its access time, also if the file is empty.
  my $descriptor = syscall $NUMBER->{memfd_create}, my $name = 'stdin', $SEALABLE_CLOEXEC;
  return $path if $descriptor < 0;
  open $input_file, '<&=', $descriptor or die "cannot open the input: $!\n";
  # A program may ask only for the size, and cp reads no holes.
  if ($is_unsent && $size) { syswrite $input_file, "\0"; truncate $input_file, $size }
  fcntl $input_file, $F_ADD_SEALS, 0 + $ALL_SEALS or die "cannot seal the input: $!\n";
  utime 1, 1, $input_file;
  $unsent_input = $input_file if $is_unsent;
  return "/proc/self/fd/$descriptor";
}

sub pipe_input {
  my ($path, $is_unsent) = @_;
  pipe $input_pipe, my $writer or die "pipe: $!\n";
  ioctl $writer, $FIONBIO, my $on = pack 'i', 1 or die "cannot prepare the input: $!\n";
  if ($is_unsent) {
    # A read of an empty pipe leaves no trace. The client accepts no result of a command that has read this byte.
    syswrite $writer, "\0";
    $unsent_input = $input_pipe;
  } else {
    open $input_file, '<', $path or die "cannot open the input: $!\n";
    $input_writer = $writer;
  }
  return '/proc/self/fd/' . fileno $input_pipe;
}

# Called when the pipe has room.
sub feed_input {
  my $size = sysread($input_file, my $bytes, 65536) // die "cannot read the input: $!\n";
  return ($input_file, $input_writer) = () unless $size;
  sysseek $input_file, syswrite($input_writer, $bytes) - $size, 1;
}

sub has_read_unsent_input {
  return 0 unless $unsent_input;
  return (stat $unsent_input)[8] != 1 unless $input_pipe;
  ioctl $input_pipe, $FIONREAD, my $size = pack 'i', 0 or die "cannot check the input: $!\n";
  return !unpack 'i', $size;
}
