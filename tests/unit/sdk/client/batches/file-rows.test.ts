import { expect, it } from 'vitest';

import { fakeGrid } from '#tests/support/fake-batch-grid.ts';

const PROSE = 'Open Settings and click Reset.\n';

it.each([
  ['password-reset.txt', PROSE],
  ['secret-santa.txt', 'Secret Santa\r\n\r\nBudget: $20\r\nEveryone draws a name on the 1st of\r\nDecember, and brings a gift.\r\n'],
  ['forgot-password/1.txt', `From: ann@example.com\nDate: 2024-03-01\n${PROSE}Office365: https://example.org/help\n`],
  ['changing your password.md', PROSE],
  ['password-policy.txt', 'A password has at least 12 characters, and lasts for 90 days or less.\n\n2024-03-01\n'],
  ['passwords/faq.md', PROSE],
  ['mail.txt', 'Join at https://zoom.example/j/123?pwd=aB3dEf9hIjK'],
  ['password-policy.md', '設定を開いて、リセットをクリックします。\n'],
])('the prose of %s is not withheld for a word in its path', async (name, text) => {
  expect((await fakeGrid().run({ [`kb/${name}`]: text }, { each: ['kb'] })).failures).toEqual([]);
});

it.each([
  ['passwords.txt', 'ann: pw\nbob: pw\n'],
  ['passwords.txt', `${PROSE.repeat(3)}admin: swordfish\r\n`],
  ['passwords.txt', 'The router accepts hunter2 as the password.\n'],
  ['creds.txt', 'Do not share this file.\nGmail - ann@example.com - Summer!2024\n'],
  ['Chrome Passwords.csv', 'name,url,username,password\n'],
  ['passwords (1).md', PROSE],
  ['log.md', `${PROSE.repeat(1000)}AKIA${'1'.repeat(16)}\n`],
  ['exchange-passwords.txt', `${PROSE}ann Xk9mP2vLq8`],
  ['password-reset.txt', 'Your temporary password is Xk9mp2vLq8.'],
  ['password-reset.txt', `${PROSE}Sign in with Xk9mP2vLq8 today.`],
  ['password-reset.txt', 'We have set your password to Summer2024 for now.'],
  ['password-reset.txt', `${PROSE}\nhunter2\n`],
  ['password-reset.txt', `${PROSE}Your code is 4821.`],
  ['password-reset.txt', 'Use Winter2027 to sign in.'],
  ['notes.md', 'password: Xk9mp2vLq8'],
  ['wifi password.txt', 'bank,ann,Xk9mP2vLq8'],
  ['Passwords 2024.csv', 'bank,ann,Xk9mP2vLq8'],
  ['token.txt', 'abcdefghijklmnop\n'],
  ['secret.txt', 'correct horse battery staple\n'],
  ['secret-codes.txt', `Keep these codes safe.\n${'4839 2011\n'.repeat(8)}`],
  ['password-reset.txt', `${PROSE.repeat(9)}-----BEGIN RSA PRIVATE KEY-----\n${'MIIEow'.repeat(11)}\n`],
  ['notes.txt', `${PROSE.repeat(9)}Then open postgres://ann:swordfish@db/main again.\n`],
  ['prod.env', `# ${PROSE}DB_PASSWORD=x\n`],
  ['secrets.yaml', `note: ${PROSE}`],
])('%s with %j is withheld', async (name, text) => {
  const grid = fakeGrid();
  const { failures } = await grid.run({ [`kb/${name}`]: text }, { each: ['kb'] });
  expect(failures).toEqual([{ where: `kb/${name}`, reason: expect.stringContaining('looks secret') }]);
  expect(grid.files).toEqual([]);
});
