import { shellWord } from '../../jobs/command-text.ts';

/**
 * The end of the warning about files that no output pattern matches. Up to version 0.4.0, agents send its patterns only in this text, jobs
 * store only the text, and the web UI reads it. An agent must therefore keep to these words.
 */

const WORD = String.raw`(?:'[^']*'|\\'|[^\s'\\])+`;
const ADVICE = new RegExp(String.raw` not collected\. To get (?:it|them), add((?: --output ${WORD})+) \(\x60outputs\x60 in a job file\)$`);

export function outputAdvice(files: number, patterns: readonly string[]): string {
  const flags = patterns.map((pattern) => `--output ${shellWord(pattern)}`).join(' ');
  const [verb, object] = files === 1 ? ['was', 'it'] : ['were', 'them'];
  return `which ${verb} not collected. To get ${object}, add ${flags} (\`outputs\` in a job file)`;
}

/** The patterns that a line of a job's warning advises. Empty for any other warning. */
export function outputsInText(line: string): string[] {
  const flags = ADVICE.exec(line)?.[1] ?? '';
  const words = Array.from(flags.matchAll(new RegExp(` --output (${WORD})`, 'g')), ([, word = '']) => word);
  return words.map((word) => word.replaceAll(/'([^']*)'|\\(')/g, '$1$2'));
}
