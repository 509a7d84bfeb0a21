import { expect, it } from 'vitest';

import { browserCommand } from '#bin/terminal/open-browser.ts';

it('opens a browser only where the user can see it', () => {
  expect(browserCommand({ DISPLAY: ':0' }, 'linux')).toEqual(['xdg-open']);
  expect([browserCommand({}, 'linux'), browserCommand({ SSH_CONNECTION: 'a' }, 'darwin')]).toEqual([null, null]);
  expect(browserCommand({ SSH_CONNECTION: 'a', BROWSER: '/bin/forward' }, 'linux')).toEqual(['/bin/forward']);
});
