import { z } from 'zod';

import { ifPossible } from '#runtime/errors.ts';

const Scripts = z.object({ scripts: z.record(z.string(), z.string()) });

/** The scripts of a package.json that this command starts, directly or through each other. */
export function scriptsNamedBy(command: string, readJson: () => string): string {
  if (!/\b(p?npm|yarn|bun)\b|--run\b/.test(command)) return '';
  const scripts = Object.entries(ifPossible(() => Scripts.parse(JSON.parse(readJson())).scripts) ?? {});
  const started = [command];
  for (const text of started) {
    const words = new Set(text.match(/[\w:.-]+/g));
    const named = scripts.filter(([name]) => words.has(name) || words.has(name.replace(/^(pre|post)/, '')));
    started.push(...named.map(([, script]) => script).filter((script) => !started.includes(script)));
  }
  return started.slice(1).join('\n');
}
