# The part of supervisor.pl, to which it is appended, that corrects two faults of an ordinary user's overlay. The kernel refuses to rename a
# folder of the layers, and gives a hard link to one of their files another inode number than the file. So each rename and link waits for
# the supervisor, which first rebuilds such a folder or file in the overlay's writable part. The kernel then performs the command's own call.

sub queue_call {
  my ($pid, undef, @arguments) = @_;
  my ($call, $number) = hold_call();
  @arguments = ($AT_FDCWD, $arguments[0], $AT_FDCWD, $arguments[1]) if $number == $NUMBER->{rename} || $number == $NUMBER->{link};
  my $is_link = $number == $NUMBER->{link} || $number == $NUMBER->{linkat};
  my $is_exchange = $number == $NUMBER->{renameat2} && $arguments[4] & $RENAME_EXCHANGE;
  push @waiting_calls, [$call, path_of($pid, @arguments[0, 1]), path_of($pid, @arguments[2, 3]), $is_exchange, $is_link, $pid];
  return;
}

# The absolute path, without links among its folders, that a process has given as a descriptor and the address of a name.
sub path_of {
  my ($pid, $base, $address) = @_;
  my $path = read_text($pid, $address);
  $path = folder_link($pid, $base) . "/$path" if $path !~ m{^/};
  $path =~ s{^/(?:proc/self|dev(?=/fd/))/}{/proc/$pid/};
  my ($parent, $name) = $path =~ m{^(.*/)(?!\.\.?/*\z)([^/]+)/*\z}s or return '';
  sysopen my $folder, $parent, $O_PATH or return '';
  return readlink('/proc/self/fd/' . fileno $folder) . "/$name";
}

sub in_layers {
  my $path = shift;
  return grep { lstat } map { ("/corpgrid/layers/$_" . substr $path, length $workdir) } names('/corpgrid/layers');
}

# Answers the waiting calls in order, up to one that needs a rebuild. That may copy much, so the supervisor must stay free to suspend it.
sub serve_overlay {
  while (@waiting_calls && !$rebuilder) {
    my (undef, $from, $to, $is_exchange, $is_link, $pid) = @{ $waiting_calls[0] };
    if ($from !~ m{^\Q$workdir\E/} || $to !~ m{^\Q$workdir\E/}) { answer_call(0); next }
    # `git clone` fails if the inode number changes during the call. After this error it copies the file.
    if ($is_link && contents("/proc/$pid/comm") eq "git\n" && in_layers($from)) { answer_call($EXDEV); next }
    my @folders = $is_link ? () : grep { !-l && -d _ && in_layers($_) } $from, $is_exchange ? $to : ();
    my $is_first_link = $is_link && (lstat $from)[3] == 1 && -f _ && in_layers($from);
    if (!@folders && !($is_first_link && (-s $from) > 1 << 20)) {
      renumber($from, $to) if $is_first_link;
      answer_call(0);
      next;
    }
    # A later signal would continue a process that the rebuilder has stopped.
    kill 'CONT', reverse splice @continuing;
    $rebuilder = fork;
    setpriority 0, $rebuilder, 19 if $rebuilder && $HAS_GROUP_KILL;
    if (!defined $rebuilder) { answer_call(0 + $!) }
    elsif ($rebuilder == 0 && $is_link) { renumber($from, $to); exit 0 }
    elsif ($rebuilder == 0) { exit((grep { rebuild($_) } @folders) ? $STALE_FOLDER : 0) }
  }
}

sub answer_call {
  my $errno = shift;
  answer(@{ shift(@waiting_calls)->[0] }, $errno ? -$errno : undef);
}

# The rebuilder's exit code is 0, $STALE_FOLDER or an errno. The second argument says whether the agent has stopped the command.
sub end_rebuild {
  my $code = $_[0] & 0x7f ? $EIO : $_[0] >> 8;
  kill 'CONT', -1 if rebuilds_folder() && !$_[1];
  $rebuilder = undef;
  report('f', '') if $code == $STALE_FOLDER;
  answer_call($code == $STALE_FOLDER ? 0 : $code);
}

sub move { rename $_[0], $_[1] }

sub beside { $_[0] =~ s{[^/]+\z}{.corpgrid-rebuilt-$$}r }

sub open_files { map { my $pid = $_; "/proc/$pid/cwd", map { "/proc/$pid/fd/$_" } names("/proc/$pid/fd") } grep { $_ != $$ } other_processes() }

sub mode_and_times {
  my ($path, $statx) = (shift, "\0" x 256);
  syscall $NUMBER->{statx}, $AT_FDCWD, $path, 0, $STATX_BASIC, $statx;
  return unpack 'x28 S x34 q L x36 q L', $statx;
}

sub restore {
  my ($path, $mode, @times) = @_;
  chmod $mode & 07777, $path;
  syscall $NUMBER->{utimensat}, $AT_FDCWD, $path, pack('q4', @times), 0;
}

# Replaces a file of the layers with a copy, whose links have its inode number. An open file stays, because it may have locks or writers.
sub renumber {
  my ($file, $copy) = (shift, beside(shift));
  my ($inode, $before, $folder) = ((lstat $file)[1], attributes($file), $file =~ s{/[^/]+\z}{}r);
  return if !grep { (lstat)[1] == $inode } in_layers($file);
  my @of_folder = mode_and_times($folder);
  eval { create($copy, "copy $file"); 1 } or return unlink $copy;
  restore($copy, mode_and_times($file));
  return unlink $copy if grep({ readlink eq $file } open_files()) || attributes($file) ne $before || !move($copy, $file);
  restore($folder, @of_folder);
}

# No other process may see half of a folder. Only a signal to all processes also reaches the child of a `fork` in progress. The supervisor
# continues them.
sub stop_others {
  while (1) {
    kill 'STOP', -1;
    my @threads = map { my $pid = $_; map { "$pid/task/$_" } names("/proc/$pid/task") } grep { $_ != $$ } other_processes();
    return if !grep { contents("/proc/$_/stat") =~ /\) R [^)]*\z/ } @threads;
    select undef, undef, undef, 0.001;
  }
}

sub rebuilds_folder { $rebuilder && !$waiting_calls[0][4] }

# Returns whether a process has the old folder open.
sub rebuild {
  my $folder = shift;
  my ($beside, $is_open) = (beside($folder), 0);
  if (!move($folder, $beside)) {
    return 0 if $! != $EXDEV;
    copy_up($folder);
    stop_others();
    move_tree($folder, $beside);
    # Afterwards, because a call that waited for the supervisor can still open the folder.
    $is_open = grep { readlink =~ m{^\Q$folder\E(?:/.*)? \(deleted\)\z}s && -d } open_files();
  }
  move($beside, $folder) or exit 0 + $!;
  return $is_open;
}

# This step takes the time and the disk space, and changes nothing that a program sees.
sub copy_up {
  my $path = shift;
  return if -l $path;
  if (-d _) { copy_up("$path/$_") for names($path) }
  else { chown -1, -1, $path or $! == $ENOENT or $! == $EACCES or exit 0 + $! }
}

sub move_tree {
  my ($from, $to) = @_;
  return if move($from, $to) || $! == $ENOENT;
  my $errno = 0 + $!;
  !-l $from && -d _ or exit $errno;
  my @kept = mode_and_times($from);
  chmod 0700, $from and mkdir $to or exit 0 + $!;
  until (rmdir $from) {
    $! == $ENOTEMPTY or exit 0 + $!;
    move_tree("$from/$_", "$to/$_") for names($from);
  }
  restore($to, @kept);
}
