import { expect, it } from 'vitest';

import { PROGRAM_SETTINGS } from '#agent/sandbox/bubblewrap/system-view.ts';

it('shows commands the settings that Fedora’s NumPy and OpenSSL need, and nothing private of /etc', () => {
  const needed = ['flexiblasrc', 'flexiblasrc.d', 'crypto-policies'];
  expect([...needed, 'shadow', 'pki', 'crypttab', 'ssh'].filter((name) => PROGRAM_SETTINGS.test(name))).toEqual(needed);
});
