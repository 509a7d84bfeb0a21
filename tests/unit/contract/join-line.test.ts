import { expect, it } from 'vitest';

import { joinLines } from '#contract/agent/join-line.ts';

it('the PowerShell line without a pin accepts a certificate whose revocation cannot be checked', () => {
  const { sh, powershell } = joinLines({ scripts: { sh: 'a', powershell: 'b' }, url: 'https://grid.example', gridKey: 'c', token: 'd' });
  expect(powershell).toContain('--ssl-revoke-best-effort');
  expect(`${sh}${powershell}`).not.toMatch(/ -k |--insecure/);
});
