import { expect, it } from 'vitest';

import { checkMountPoints } from '#agent/sandbox/bubblewrap/mount-points.ts';
import { writeTree } from '#tests/support/environments.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

async function check(options: string): Promise<void> {
  const folder = await temporaryFolder('image');
  writeTree(folder, { hosts: '', passwd: '-> hosts', 'ssl/certs': '-> /nowhere' });
  checkMountPoints(['--ro-bind', folder, '/etc', '--symlink', 'usr/lib', '/lib', ...options.split(' ')]);
}

it.each([
  ['--ro-bind /a /etc/passwd', '/etc/passwd is a link'],
  ['--dir /etc/ssl/certs/a/b', '/etc/ssl/certs is a link'],
  ['--tmpfs /lib', '/lib is a link'],
  ['--symlink a /lib/b', '/lib is a link'],
  ['--symlink --size /a --dir /a/b', '/a is a link'],
  ['--dir /a/../lib/b', 'not a normalized path'],
  ['--file 3 /lib/a', 'does not know the option --file'],
])('refuses %s', async (options, message) => {
  await expect(check(options)).rejects.toThrow(message);
});

it('accepts mount points beside links', async () => {
  await expect(check('--ro-bind /lib/a /etc/hosts --dir /lib64 --dir /etc/ssl/new --setenv A /lib')).resolves.toBeUndefined();
});
