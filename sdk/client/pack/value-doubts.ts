/** Recognises parameter values that probably do not reach the program as the user meant them. They are sent unchanged all the same. */

export const NUMBER = /^[-+]?(\d+\.?\d*|\.\d+)(e[-+]?\d+)?$/i;

/** Each text continues a sentence that ends with the value. The first pattern that matches applies. */
const DOUBTS: readonly (readonly [RegExp, string])[] = [
  [/^$/, 'is empty'],
  [/^\s|\s$/, 'starts or ends with a space, which the program gets too'],
  [/[\u200b\u2060\ufeff]/, 'has an invisible character'],
  [/^(#(N\/A|NV|[A-Z/0]{3,8}[!?])|#{3,})$/, 'is an error of a spreadsheet'],
  [/^=[A-Z(]/, 'is a formula, not its result'],
  [/^\d\.\d{1,5}E\+(1[1-9]|[2-9]\d)$/, 'may be a long number that a spreadsheet has rounded'],
  [/^[-+]?(\d+|\d{1,3}(\.\d{3})+),\d+([eE][-+]?\d+)?$/, 'has a comma, and most programs expect a decimal point and no thousands separator'],
  [
    /^[-+]?\d{1,3}([,.' \u00a0\u202f’]\d{3}){2,}([.,]\d+)?$|^[-+]?\d{1,3}[,' \u00a0\u202f’]\d{3}([.,]\d+)?$/,
    'has a thousands separator, which most programs do not read',
  ],
  [/^[\u2212\u2013]\d[\d.,]*$|^\d[\d.,]*-$|^\(\d+\.\d+\)$/, 'has another minus sign than the - that programs read'],
  [/^-?[$€£] ?-?\d[\d.,]*$|^-?\d[\d.,]*\s?[%$€£]$/, 'has a unit, so most programs do not read it as a number'],
  [/\u00a0/, 'has a no-break space, which programs do not take for a space'],
  [/^'[-+]?\d[\d.]*$/, 'starts with an apostrophe, which the program gets too'],
];

/** Null for a value that looks as intended. */
export function doubtAbout(value: string): string | null {
  return DOUBTS.find(([pattern]) => pattern.test(value))?.[1] ?? null;
}

export function shown(value: string): string {
  return JSON.stringify(value.length > 60 ? `${value.slice(0, 60)}…` : value);
}

const RANGE = /^\{?-?\d+(\.\.|:)\d+|^\d{1,3}-\d{1,6}$|^-?[\d.]+:[\d.]+:[\d.]+$|^range\(/;

function gridDoubt(values: readonly string[]): string | null {
  const first = values[0] ?? '';
  const last = values.at(-1) ?? first;
  if (values.length === 1 && RANGE.test(first))
    return `the one value ${shown(first)}, as a grid has no ranges. List the values, or use an array of indexes`;
  const parts = first.split(/[; ]+/);
  if (values.length === 1 && parts.length > 1 && parts.every((part) => NUMBER.test(part)))
    return `the one value ${shown(first)}. Separate values with commas`;
  if (/^[[({][^\])}]*$/.test(first) && /[\])}]$/.test(last)) return `the values ${shown(first)} and ${shown(last)}. Leave out the brackets`;
  const seen = new Set<string>();
  for (const value of values) {
    const doubt = value === '' ? null : doubtAbout(value);
    if (doubt !== null) return `the value ${shown(value)}, which ${doubt}`;
    if (seen.has(value)) return `the value ${shown(value)} twice, so its shards run twice. Commas separate values: write 0.5, not 0,5`;
    seen.add(value);
  }
  return null;
}

/** At most one warning for each parameter. */
export function gridWarnings(grid: Readonly<Record<string, readonly unknown[]>>): string[] {
  return Object.entries(grid).flatMap(([name, values]) => {
    const doubt = gridDoubt(values.map(String));
    return doubt === null ? [] : `the parameter ${name} has ${doubt}`;
  });
}
