import { expect, it } from 'vitest';

import { causeOf } from '#agent/drivers/process/failure-hints.ts';

it.each([
  ['socket.gaierror: [Errno -2] Name or service not known', 'no network: allow a host with --allow-host HOST,'],
  ['curl: (6) Could not resolve host: data.example', '--allow-host data.example,'],
  ["ConnectionError: HTTPSConnectionPool(host='hub.example', port=443): Failed to resolve 'hub.example'", '--allow-host hub.example,'],
  ['Error: getaddrinfo ENOTFOUND api.example\n    at a\n    at b\n  errno: -3008,\n}\n\nNode.js v24', '--allow-host api.example,'],
  ["OSError: [Errno 30] Read-only file system: 'data/cache'", 'only to its working directory and /tmp'],
  ['E: Unable to acquire the dpkg frontend lock, are you root?', 'never runs as root'],
  ["ModuleNotFoundError: No module named 'numpy'", '--pip or --conda'],
  ["FileNotFoundError: [Errno 2] No such file or directory: '/home/me/a.csv'", 'does not have your /home'],
])('names the cause of %j', (stderr, cause) => {
  expect(causeOf(1, stderr, {})).toContain(cause);
});

it('does not say that a job with allowed hosts has no network', () => {
  expect(causeOf(1, 'Name or service not known', { network: {} as never })).toContain('HTTPS_PROXY');
});

it.each(['10%\r20%\r\nValueError: bad\r\n', 'cat: a.txt: No such file or directory', `Name or service not known${'\nstep'.repeat(20)}`])(
  'guesses nothing from %j',
  (stderr) => expect(causeOf(1, stderr, {})).toBeNull(),
);

it('names AppArmor when Ghostscript fails on a machine that has a profile for it', () => {
  const stderr = 'GPL Ghostscript 10.05.1: Unrecoverable error, exit code 1';
  expect(causeOf(1, stderr, {}, (file) => file === '/etc/apparmor.d/gs')).toContain('--conda ghostscript');
  expect(causeOf(1, stderr, {}, () => false)).toBeNull();
});
