# Follows each path that a command uses, name by name, as the kernel will (decision 0113). A shard (checks.pl) and its trial (trial.pl) share
# these handlers, which replace those of record.pl, so the trial finds exactly what a shard reports.

my ($O_EXCL, $O_TRUNC, $O_NOFOLLOW, $EXCHANGES) = (0x80, 0x200, $ARCH eq 'x64' ? 0x20000 : 0x8000, 2);
my $MAX_LINKS = 40;
# The mask of statx for the basic attributes and the birth time, and the offsets of the times in its answer.
my ($STATX_WITH_BTIME, $BTIME_AT, $CTIME_AT, $MTIME_AT) = (0xfff, 80, 96, 112);
# STAND_INS of contract/environments/capture.ts. A path ends at the stand-in of a link, as at that of a file.
my $STAND_IN_TARGET = '.corpgrid-unsent';
# How a call uses an entry, if it needs more than its attributes.
my ($OPENS, $STARTS) = (1, 2);
my $OF_MACHINE = qr{^/(?:proc|sys|dev|corpgrid|run(?!/media/))(?:/|\z)};
# The position of a call's flags after its path, or -1 if the call never follows a last link.
my %FLAGS_AT = (newfstatat => 1, statx => 0, faccessat2 => 1, utimensat => 1, fchownat => 2,
  map { $_ => -1 } qw(lstat readlink readlinkat lchown lgetxattr llistxattr));

# $on_use gets a kind and a path without links. $on_file gets a file before it is used, and returns whether the command may use it.
my ($on_use, $on_file);
# For a shard. $system matches the system folders, unless they are captured too.
my ($is_checked, $system);
# By name and then by path: the size, the time and the mode of a stand-in, and the `changeTimes` of `CommandChecks`.
my (%attributes, %change_times);
# By path: the known folders, those that the command has made, the calls that need no further look, and the uses that were passed on.
my (%is_folder, %made, %followed, %told, $followed_bytes);

sub is_own { $made{ $_[0] =~ s{/[^/]*\z}{}r } }

sub tell_use {
  my ($kind, $path) = @_;
  $on_use->($kind, $path) unless $path =~ $OF_MACHINE || is_own($path) || $told{"$kind $path"}++;
  return;
}

sub forget_paths { %is_folder = %followed = () }

sub forget_uses {
  %is_folder = %followed = %made = %told = ();
  $followed_bytes = 0;
}

# Returns the type of the entry at which the path ends, its path without links, and the names that follow a missing one.
sub resolve {
  my ($pid, $path, $follows) = @_;
  my ($real, $links, @names) = ('', 0, split m{/+}, $path);
  while (defined(my $name = shift @names)) {
    next if $name eq '' || $name eq '.';
    if ($name eq '..') { $real =~ s{/[^/]*\z}{}; next }
    my $next = $real eq '/proc' && $name =~ /^(?:thread-)?self\z/ ? "/proc/$pid" : "$real/$name";
    if ($is_folder{$next}) { $real = $next; next }
    return if $unvisited && $next =~ $unvisited;
    lstat $next or return $! == $ENOENT ? ('missing', $next, grep { $_ ne '' && $_ ne '.' } @names) : ();
    # A path below a file fails whatever the file holds, as when pytest looks for .env/pyvenv.cfg.
    return if $is_checked && -f _ && grep { $_ ne '' } @names;
    return 'file', $next unless -d _ || -l _;
    my $target = -l _ ? readlink $next : undef;
    return 'file', $next if $is_checked && $target eq $STAND_IN_TARGET;
    tell_use('passed', $next);
    if (!defined $target) { $is_folder{ $real = $next } = 1; next }
    return 'link', $next if !@names && !$follows;
    return if ++$links > $MAX_LINKS;
    $real = '' if $target =~ m{^/};
    unshift @names, split m{/+}, $target;
  }
  return 'folder', $real || '/';
}

# $use is `missing` for a call that needs the entry, and otherwise `created`, `replaced` or `removed`. Returns whether the call may
# continue, and what `resolve` has found.
sub use_path {
  my ($pid, $path, $use, $follows, $how) = @_;
  return 1, 'system' if $is_checked && !check_name($pid, $path, $how);
  my ($type, $real, @rest) = resolve($pid, $path, $follows || $path =~ m{/\.?\z}) or return 1;
  check_end($path, $use, $how, $type, $real) if $is_checked;
  tell_use('incomplete', 'repository') if $is_checked && $type eq 'missing' && $real eq "$work/.git" && is_bounded_git($pid);
  if ($type eq 'file') {
    return $real =~ $OF_MACHINE || is_own($real) || $on_file->($use, $real), $type, $real;
  }
  return 1, $type, $real if $type ne 'missing' || is_own($real);
  if (!@rest) { tell_use($use eq 'removed' ? 'missing' : $use, $real); return 1, $type, $real }
  # A new entry needs only its folder. What follows `..` depends on where the names before it lead.
  pop @rest if $use eq 'created' || $use eq 'replaced';
  tell_use('missing', join('/', $real, @rest) =~ s{/\.\.(?:/.*)?\z}{}sr);
  return 1;
}

# For the calls that a program repeats. Returns the answer of a handler.
sub use_once {
  my ($pid, $path, $use, $follows, $how) = @_;
  my $key = "$use $follows $how $path";
  return if $followed{$key};
  my ($may, $type) = use_path(@_);
  return -$ENOENT unless $may;
  if (($followed_bytes += 300 + 3 * length $key) > $MAX_SEEN_BYTES) { forget_paths(); %told = (); $followed_bytes = 0 }
  # A path through /proc depends on the caller, and one that fails early may lead further later.
  $followed{$key} = 1 if $type && $path !~ m{^/(?:proc|dev)/};
  return;
}

# The answer of statx, and the time of the last modification in ms.
sub extended_attributes {
  my $answer = "\0" x 256;
  return if syscall($NUMBER->{statx}, $AT_FDCWD, $_[0], $AT_SYMLINK_NOFOLLOW, $STATX_WITH_BTIME, $answer) < 0;
  my ($seconds, $nanoseconds) = unpack "x$MTIME_AT q L", $answer;
  return $answer, $seconds * 1000 + $nanoseconds / 1e6;
}

# Gives uv the user's ctime of an unchanged file, or birth time of a folder (sdk/client/capture/change-times.ts). Returns a handler's answer.
sub describe_times {
  my ($pid, $path, $follows, undef, undef, $address) = @_;
  my $named = $CALLS[$call_number][2] eq 'statx' && $change_times{ $path =~ s{.*/}{}sr } or return;
  return if readlink("/proc/$pid/exe") !~ m{/uv\z};
  my ($type, $real) = resolve($pid, $path, $follows);
  my ($seconds, $nanoseconds, $given_ms) = @{ $named->{$real} or return };
  my ($answer, $modified_ms) = extended_attributes($real) or return;
  return if $type ne 'folder' && abs($modified_ms - $given_ms) > 2;
  substr $answer, 0, 4, pack 'L', $STATX_WITH_BTIME;
  substr $answer, $type eq 'folder' ? $BTIME_AT : $CTIME_AT, 12, pack 'q L', $seconds, $nanoseconds;
  return write_memory($pid, $address, $answer) < 0 ? () : 0;
}

# The kernel opens the interpreter of a script or of an ELF program by itself.
sub interpreter_of {
  open my $file, '<', $_[0] or return;
  my $read = sub { sysseek $file, $_[0], 0; sysread $file, my $bytes, $_[1]; $bytes . "\0" x ($_[1] - length $bytes) };
  my $start = $read->(0, 256);
  return $start =~ m{^#![ \t]*([^ \t\n\0]+)} if $start !~ /^\x7fELF\x02/;
  my ($headers, $count) = unpack 'x32 Q x16 S', $start;
  my %offsets = unpack '(L x4 Q x40)*', $read->($headers, 56 * ($count & 0xff));
  return $offsets{3} ? unpack 'Z*', $read->($offsets{3}, $MAX_PATH) : ();
}

sub use_program {
  my ($pid, $path, $depth) = @_;
  my ($may, $type, $real) = use_path($pid, $path, 'missing', 1, $STARTS);
  return $may if !$may || $type ne 'file' || $depth > 4 || !-f $real;
  my ($interpreter) = interpreter_of($real) or return 1;
  return use_program($pid, $interpreter =~ m{^/} ? $interpreter : "/proc/$pid/cwd/$interpreter", $depth + 1);
}

# Only an empty folder can be removed. One in the working directory may be a stand-in.
sub use_removed {
  tell_use('listed', $_[0]);
  tell_use('deleted', $_[0]) if $is_checked && in_work($_[0]);
}

# What is moved can later be used under a path that the user's disk does not have, so all of it counts as used now.
sub use_moved {
  my ($pid, $path) = @_;
  my ($may, $type, $real) = use_path($pid, $path, 'missing', 0);
  $on_file->('removed', $real) if $is_checked && $type eq 'file' && !in_work($real) && $CALLS[$call_number][2] =~ /^rename/;
  return $may, $type if $type ne 'folder' || $made{$real} || $real =~ $OF_MACHINE;
  use_removed($real);
  my @refused = grep { !(use_moved($pid, "$real/$_"))[0] } names($real);
  return !@refused, $type;
}

sub open_captured {
  my ($pid, $path, $flags) = @_;
  return lend_terminal($flags) if $input_terminal && $path eq '/dev/tty' && session_of($pid) == session_of('self');
  follow_temporary($path, $flags) if index($path, '/tmp/') >= 0 || index($path, '/.') >= 0;
  check_right_to_create($path) if $flags & $O_CREAT;
  my $use = !($flags & $O_CREAT) || $path =~ m{/\z} ? 'missing' : ($flags & $O_EXCL_OR_TRUNC) == $O_TRUNC ? 'replaced' : 'created';
  my $is_new = $use eq 'created' && $flags & $O_EXCL;
  # A temporary file has a random name, and depends on no earlier one.
  $use = 'replaced' if $is_new && $system && $path =~ m{/tmp/[^/]+\z} && !in_work($path);
  return use_once($pid, $path, $use, 0 + !($flags & $O_NOFOLLOW || $is_new), $flags & $O_PATH ? 0 : $OPENS);
}

# The project is a file system of its own. Other programs than these then copy the file, or end with the error.
sub crosses_project {
  my ($pid, @paths) = @_;
  return contents("/proc/$pid/comm") =~ /^(?:ln|cp)$/ && 1 == grep { in_work((resolve($pid, $_, 0))[1]) } @paths;
}

sub is_bounded_git { contents("/proc/$_[0]/comm") eq "git\n" && contents("/proc/$_[0]/environ") !~ /GIT_DISCOVERY_ACROSS_FILESYSTEM=/ }

# Whether a process that lists the folder above the project would skip the project.
sub skips_project {
  my ($pid, $folder) = @_;
  return $folder eq $work =~ s{/[^/]*\z}{}r && contents("/proc/$pid/cmdline") =~ /\0(?:-xdev|-mount|--one-file-system)\0|^(?:du|cp|rsync)\0(?:.*\0)?-\w*x/s;
}

sub move_captured {
  my ($pid, $has_folder) = @_;
  my ($from, @rest) = take_path(@_) or return;
  my ($to, $flags) = take_path($pid, $has_folder, @rest) or return;
  my $name = $CALLS[$call_number][2];
  $flags = 0 if $name ne 'renameat2';
  my ($may, $type) = use_moved($pid, $from);
  my $replaces = $name =~ /^rename/ && !$flags && $type eq 'file';
  my ($may_too, $type_there) = $flags & $EXCHANGES ? use_moved($pid, $to) : use_path($pid, $to, $replaces ? 'replaced' : 'created', 0);
  tell_use('incomplete', 'device') if $is_checked && $name =~ /^link/ && crosses_project($pid, $from, $to);
  forget_paths() if grep { $_ eq 'folder' || $_ eq 'link' } $type, $type_there;
  return $may && $may_too ? () : -$ENOENT;
}

my %CAPTURE_HANDLERS = (
  open => sub { my ($path, $flags) = take_path(@_) or return; open_captured($_[0], $path, $flags) },
  open_how => sub { my ($path, $how) = take_path(@_) or return; open_captured($_[0], $path, unpack 'Q', read_memory($_[0], $how, 8)) },
  open_new => sub { my ($path) = take_path(@_) or return; open_captured($_[0], $path, $O_WRONLY | $O_CREAT | $O_TRUNC) },
  look => sub {
    my ($path, @later) = take_path(@_) or return;
    count_check($_[0], $path);
    revise_checks($path) if @last_listed;
    my $at = $FLAGS_AT{ $CALLS[$call_number][2] };
    my $follows = 0 + !(defined $at && ($at < 0 || $later[$at] & $AT_SYMLINK_NOFOLLOW));
    my ($is_described, $answer) = %attributes ? describe_stand_in($_[0], $path, $follows, @later) : ();
    return $answer if $is_described;
    return use_once($_[0], $path, 'missing', $follows) // (%change_times ? describe_times($_[0], $path, $follows, @later) : ());
  },
  execute => sub {
    my ($path) = take_path(@_) or return;
    return use_program($_[0], $path, 0) ? () : -$ENOENT;
  },
  list => sub {
    my $link = folder_link($_[0], $_[2]);
    my $folder = readlink $link // return;
    tell_use('incomplete', 'device') if $is_checked && skips_project($_[0], $folder);
    return if $made{$folder} || $told{"listed $folder"};
    # Jansi, JNA and sqlite-jdbc look there for their old libraries.
    return $is_checked ? tell_use('incomplete', 'java') : () if $folder eq '/tmp' && readlink("/proc/$_[0]/exe") =~ m{/java\z};
    return tell_use('listed', $folder) unless in_work($folder) && is_python($_[0]);
    return unless defined flags_at_start($link);
    return tell_use('imported', $folder) if is_import($_[0], $folder);
    @last_listed = ($folder, $call_count) if $is_checked;
    return tell_use('listed', $folder);
  },
  create => sub {
    my ($path) = take_path(@_) or return;
    check_right_to_create($path);
    my (undef, $type, $real) = use_path($_[0], $path, 'created', 0);
    # The user may have these folders, so the paths in them still count.
    return if $system && ($real eq "$work/results" || $real =~ m{/\.(?:config|local(?:/share)?)\z} && !in_work($real));
    $made{$real} = 1 if $type eq 'missing' && keys %made < 20_000;
    return;
  },
  symlink => sub {
    my ($pid, $has_folder, undef, @later) = @_;
    my ($path) = take_path($pid, $has_folder, @later) or return;
    use_path($pid, $path, 'created', 0);
    forget_paths();
    return;
  },
  remove => sub {
    my ($path) = take_path(@_) or return;
    my (undef, $type, $real) = use_path($_[0], $path, 'removed', 0);
    use_removed($real) if $type eq 'folder' && !$made{$real};
    delete $is_folder{$real};
    forget_paths() if $type eq 'link';
    return;
  },
);

# The first argument is a handler that must also get the renames and links, if there is one.
sub follow_paths {
  (my $then, $on_use, $on_file) = @_;
  $CAPTURE_HANDLERS{move} = sub { my @refusal = move_captured(@_); @refusal || !$then ? $refusal[0] : $then->(@_) };
  $_->[0] = $CAPTURE_HANDLERS{ $_->[3] } // $_->[0] for grep { $_ } @CALLS;
}
