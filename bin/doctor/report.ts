import { withCliName } from '#bin/terminal/cli-name.ts';
import { EXIT, print, printJson } from '#bin/terminal/print.ts';

import type { Finding } from './finding.ts';

/** Prints the findings, and sets the exit code to 1 if a check failed. `more` is added to the JSON document. */
export function reportFindings(findings: readonly Finding[], { json }: { readonly json?: boolean }, more: object = {}): void {
  const counts = { ok: 0, warn: 0, fail: 0 };
  for (const { state } of findings) counts[state] += 1;
  process.exitCode = counts.fail > 0 ? EXIT.failed : EXIT.done;
  if (json === true) return printJson({ ...counts, findings, ...more });
  const width = Math.max(...findings.map(({ check }) => check.length));
  for (const { check, state, detail, fix } of findings) {
    print(`${state.padEnd(4)}  ${check.padEnd(width)}  ${detail}`);
    if (fix !== undefined) print(`${' '.repeat(width + 8)}fix: ${withCliName(fix)}`);
  }
  print(`${counts.ok} ok, ${counts.warn} warnings, ${counts.fail} failed`);
}
