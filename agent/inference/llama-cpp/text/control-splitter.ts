import { anyOf } from '../../chat/call-patterns.ts';

/** Splits a text into the control tokens that it names and the texts between them. */
export type ControlSplitter = (text: string) => (string | number)[];

/** @param controls tokens by name. Of two names that start at the same place, the longer one is read. */
export function controlSplitter(controls: ReadonlyMap<string, number>): ControlSplitter {
  const pattern = new RegExp(`(${anyOf([...controls.keys()].filter((name) => name !== ''))})`);
  return (text) => text.split(pattern).map((part) => controls.get(part) ?? part);
}
