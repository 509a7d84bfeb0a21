const SINGULAR: Readonly<Record<string, string>> = {
  'are not builders': 'is not a builder',
  are: 'is',
  were: 'was',
  have: 'has',
  do: 'does',
  run: 'runs',
  keep: 'keeps',
  accept: 'accepts',
  report: 'reports',
  their: 'its',
};
/** The words to make singular. Only a verb at the start of a clause has the devices as its subject. */
const PLURAL = /(?<=^|, |, or | and )(?:are not builders|are|were|have|do|run|keep|accept|report)(?= )|(?<= )their(?= )/g;

/** Makes the reason why devices cannot run a job agree with their number: "2 have no free slot", "1 has no free slot". */
export function textAfterCount({ devices, text }: { readonly devices: number; readonly text: string }): string {
  return devices === 1 ? text.replaceAll(PLURAL, (words) => SINGULAR[words] ?? words) : text;
}
