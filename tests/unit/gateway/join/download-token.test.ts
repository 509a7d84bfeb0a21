import { expect, it } from 'vitest';

import { checkDownloadToken, makeDownloadToken } from '#gateway/join/download-token.ts';

it('accepts a download token for 30 minutes, unaltered and from this grid only', () => {
  const token = makeDownloadToken('secret', 0);
  expect(() => checkDownloadToken(token, 'secret', 1_799_999)).not.toThrow();
  expect(() => checkDownloadToken(token, 'secret', 1_800_000)).toThrow('has expired');
  expect(() => checkDownloadToken(token, 'other', 0)).toThrow('was altered');
  for (const text of [token.replace('_1', '_9'), 'cgd_']) expect(() => checkDownloadToken(text, 'secret', 0)).toThrow('was altered');
});
