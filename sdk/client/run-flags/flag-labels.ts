import { shellWord } from '#runtime/os/shell-word.ts';

/** Names the flags of `corpgrid run` in advice. A caller that has a form supplies the labels of its fields, which replace the flags. */

/** By flag, such as `{ '--cpus': 'Cores per shard' }`. A flag without a label keeps its name. */
export type FlagLabels = Readonly<Record<string, string | undefined>>;

/** `--cpus`, or `“Cores per shard”`. */
export function flagName(flag: string, labels: FlagLabels | undefined): string {
  const label = labels?.[flag];
  return label === undefined ? flag : `“${label}”`;
}

/** Takes flags that alternate with their values. Returns `--cpus 2`, or `` `2` under “Cores per shard” ``. */
export function flagValues(words: readonly string[], labels: FlagLabels | undefined): string {
  const settings: string[] = [];
  for (let at = 0; at < words.length; at += 2) {
    const [flag = '', value = ''] = words.slice(at, at + 2);
    settings.push(labels?.[flag] === undefined ? `${flag} ${shellWord(value)}` : `\`${value}\` under ${flagName(flag, labels)}`);
  }
  return settings.join(labels === undefined ? ' ' : ', ');
}
