#!/usr/bin/perl
# Runs the installed bubblewrap, but refuses the options that version 0.6.1 lacks, also those that arrive through --args.
use strict;
$^F = 100;
my %known = map { ("--$_" => 1) } qw(add-seccomp-fd args as-pid-1 bind bind-data bind-try block-fd cap-add cap-drop chdir chmod clearenv dev
  dev-bind dev-bind-try die-with-parent dir exec-label file file-label gid hostname info-fd json-status-fd lock-file mqueue new-session perms pidns
  proc remount-ro ro-bind ro-bind-data ro-bind-try seccomp setenv share-net symlink sync-fd tmpfs uid unsetenv unshare-all unshare-cgroup
  unshare-cgroup-try unshare-ipc unshare-net unshare-pid unshare-user unshare-user-try unshare-uts userns userns2 userns-block-fd);
if ($ARGV[0] eq '--version') { print "bubblewrap 0.6.1\n"; exit }
my @options;
while ((my $option = shift) ne '--') {
  if ($option ne '--args') { push @options, $option; next }
  open my $pipe, '<&=', shift or die $!;
  local $/ = "\0";
  chomp(my @more = <$pipe>);
  push @options, @more;
}
for (@options) { die "bwrap: Unknown option $_\n" if /^--/ && !$known{$_} }
exec '/usr/bin/bwrap', @options, '--', @ARGV;
