import { shellWord } from '#contract/jobs/command-text.ts';
import { canonicalPattern } from '#contract/jobs/host-pattern.ts';

import { GridProblem } from '../../../live/problem.ts';
import { namesOf } from '../../../parts/name-list.ts';

/** PowerShell also ends a string at a typographic quote. */
const powershellWord = (text: string): string => `'${text.replaceAll(/['\u2018-\u201B]/g, '$&$&')}'`;

/** The agent's options as the end of a join line, for each shell. @throws GridProblem for an invalid host pattern */
export function agentArguments({ name, site, hosts }: { name: string; site: string; hosts: string }): { sh: string; powershell: string } {
  const bad = namesOf(hosts).find((host) => canonicalPattern(host) === null);
  if (bad !== undefined) {
    throw new GridProblem({
      code: 'BAD_REQUEST',
      path: 'hosts',
      message: `${JSON.stringify(bad)} is not a host`,
      fix: 'write HOST, HOST:PORT or *.DOMAIN',
    });
  }
  const options = [['--name', name.trim()], ['--site', site.trim()], ...namesOf(hosts).map((host) => ['--allow-host', host])];
  const text = (quote: (word: string) => string): string =>
    options.map(([flag, value]) => (value ? ` ${flag} ${quote(value)}` : '')).join('');
  return { sh: text(shellWord), powershell: text(powershellWord) };
}

/** Undefined for an empty field. @throws GridProblem */
export function checkedReleaseKey(text: string): string | undefined {
  const key = text.trim();
  if (key === '' || /^[\da-f]{64}$/.test(key)) return key || undefined;
  throw new GridProblem({
    code: 'BAD_REQUEST',
    path: 'releaseKey',
    message: 'this is not a release key',
    fix: 'give the public key that `corpgrid release key` prints',
  });
}
