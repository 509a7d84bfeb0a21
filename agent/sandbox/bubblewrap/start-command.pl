# The part of supervisor.pl, to which it is appended, that starts a command's process.

# Starts a child, and returns its id. The child makes the system calls that $next_call returns, until one executes a program or exits.
#
# A child that shares the memory, as after vfork, saves a copy that costs more than a short command (decision 0034). The supervisor sleeps
# meanwhile, and wakes with its registers from `clone` and the child's stack from the last call. These match only because both calls are the
# one `syscall` below. So $next_call must not use `exec` or `exit`, and must not open or close a Perl handle.
sub spawn {
  my ($shares_memory, $next_call) = @_;
  my @call = ('clone', $SIGCHLD | ($shares_memory ? $CLONE_VM_VFORK : 0));
  while (1) {
    my $result = syscall $NUMBER->{ $call[0] }, $call[1], $call[2] // 0, $call[3] // 0;
    return $result > 0 ? $result : die "cannot start a process: $!\n" if $$ == 1;
    @call = eval { $next_call->(0 + $!) };
    # If the child is killed meanwhile, the supervisor crashes or goes on in its place.
    $$ != 1 or die "the command was killed from outside while it started\n";
    next if @call;
    syswrite STDERR, "corpgrid: $@";
    @call = ('exit_group', 126);
  }
}

# Returns a $next_call that follows the rules of execvp. $failed gets the errno if nothing can be executed, and returns the exit code.
sub program_search {
  my ($argv, $environment, $failed) = @_;
  my $name = $argv->[0];
  my @files = $name =~ m{/|\A\z} ? $name : map { $_ eq '' ? $name : "$_/$name" } map { /\APATH=(.*)/s ? split /:/, $1 || '.', -1 : () } @$environment;
  my ($file, @words, $was_denied);
  return sub {
    my $errno = defined $file ? shift : $ENOENT;
    my $is_absent = grep { $_ == $errno } $ENOENT, $EACCES, $ENODEV, $ENOTDIR, $ETIMEDOUT, $ESTALE;
    $was_denied ||= $errno == $EACCES;
    if ($errno == $ENOEXEC && $file ne '/bin/sh') { ($file, @words) = ('/bin/sh', '/bin/sh', $file, @$argv[1 .. $#$argv]) }
    elsif ($is_absent && @files) { ($file, @words) = (shift @files, @$argv) }
    else { return ('exit_group', $failed->($is_absent && $was_denied ? $EACCES : $errno)) }
    return ('execve', $file, pack('p* x8', @words), pack('p* x8', @$environment));
  };
}

sub with_variable {
  my ($environment, $name, $value) = @_;
  my @changed = @$environment;
  push @changed, "$name=$value" unless grep { s/\A$name=.*/$name=$value/s } @changed;
  return \@changed;
}

# The main command writes the errno of a failed start to $errors. An entered command has none.
sub start {
  my ($argv, $environment, $folder, $file_limit, $errors, @streams) = @_;
  my $failed = sub {
    $! = my $errno = shift;
    syswrite $errors // \*STDERR, $errors ? $errno : "corpgrid: cannot run $argv->[0]: $!\n";
    return $errors || $errno == $ENOENT ? 127 : 126;
  };
  my $search;
  # Beside an entered command there are processes that could stop or kill the child. Sharing has not been tested on arm64.
  return spawn($errors && @$argv && $ARGV[0] eq 'x64', sub {
    return $search->(@_) if $search;
    # A group of its own: the supervisor's group includes processes outside the sandbox.
    # An entered command gets a session, and with it the terminal that it may have been given.
    if ($errors) { setpgrp 0, 0 } else { call('setsid'); ioctl $streams[0], $TIOCSCTTY, 0 }
    call('dup3', fileno $streams[$_], 0 + $_, 0) for 0 .. $#streams;
    call('sigprocmask', $SIG_UNBLOCK, $ONLY_SIGCHLD, 0, 8);
    set_limit('fsize', $file_limit);
    call('prctl', $PR_SET_SECCOMP, $SECCOMP_MODE_FILTER, pack('S x6 P', length($main_filter) / 8, $main_filter), 0, 0) if $errors && $main_filter;
    sleep until @$argv; # Without a command it only keeps the sandbox open.
    $search = program_search($argv, $folder ne '' && chdir($folder) ? with_variable($environment, 'PWD', $folder) : $environment, $failed);
    return $search->();
  });
}
