import { z } from 'zod';

import { isListEdit, listAfter, listChange } from './list-change.ts';

/** A setting of a tenant, pool or machine. Its validation, flag, form field and reference entry follow from this declaration. */
export interface Setting {
  /** Chooses the parser of the flag's value, and the unit of the form field. */
  readonly kind: Amount | 'hours' | 'hosts' | 'pools' | Choice | YesNo;
  readonly schema: z.ZodType;
  /** Such as `--cores <n>`. */
  readonly flag: string;
  readonly help: string;
  /** The help of a toggle's `--no-` flag. */
  readonly helpOfNo?: string;
  /** The flag's value that removes the setting, as null does in the API. */
  readonly reset?: RegExp;
  readonly field: { readonly label: string; readonly hint?: string; readonly placeholder?: string; readonly required?: boolean };
  /** The form shows a checkbox that sets this value. */
  readonly checked?: string | true;
  /** The form shows a list of these texts, by value. The empty value removes the setting. */
  readonly options?: Readonly<Record<string, string>>;
  /** How lists show a value. */
  readonly words?: Readonly<Record<string, string>> | ((value: never) => string);
  /** The setting's name in the audit log, if its key does not read well. */
  readonly audit?: string;
}
export type Settings = Readonly<Record<string, Setting>>;

type Amount = 'cores' | 'count' | 'priority' | 'weight' | 'mib' | 'bytes' | 'mbit' | 'cacheTime';
/** `allow` or `forbid`, and `on` or `off`. They are stored as these words. */
type Choice = 'permission' | 'onOff';
/** Booleans. The flag of a `switch` takes `on|off`, that of a `ban` `forbid|allow`; a `toggle` has a `--no-` form. Only true is stored. */
type YesNo = 'switch' | 'ban' | 'toggle';

export const NONE = /^none$/i;
export const PERMISSION = { kind: 'permission', schema: z.enum(['allow', 'forbid']), checked: 'forbid' } as const;
export const ON_OFF = { kind: 'onOff', schema: z.enum(['on', 'off']), reset: NONE, checked: 'on' } as const;
export const SWITCH = { kind: 'switch', schema: z.boolean(), checked: true } as const;

type Stored<S extends Setting> = S['kind'] extends YesNo ? z.ZodLiteral<true> : S['schema'];
type Changed<S extends Setting> = S extends { reset: RegExp } | { kind: Choice }
  ? z.ZodNullable<S['schema']>
  : S['schema'] extends z.ZodArray
    ? ReturnType<typeof listChange<S['schema']>>
    : S['schema'];
type StoredShape<T extends Settings> = { [K in keyof T]: z.ZodOptional<Stored<T[K]>> };
type ChangeShape<T extends Settings> = { [K in keyof T]: z.ZodOptional<Changed<T[K]>> };
export type ValuesOf<T extends Settings> = { readonly [K in keyof T]?: Readonly<z.infer<Stored<T[K]>>> };
export type ChangeOf<T extends Settings> = z.infer<z.ZodObject<ChangeShape<T>>>;

export function mapSettings<V>(settings: Settings, map: (setting: Setting, name: string) => V): Record<string, V> {
  return Object.fromEntries(Object.entries(settings).map(([name, setting]) => [name, map(setting, name)]));
}

export function storedShape<T extends Settings>(settings: T): StoredShape<T> {
  return mapSettings(settings, ({ schema }) => (schema.type === 'boolean' ? z.literal(true) : schema).optional()) as StoredShape<T>;
}

export function changeShape<T extends Settings>(settings: T): ChangeShape<T> {
  return mapSettings(settings, ({ schema, reset }) =>
    reset || schema.type === 'enum' ? schema.nullish() : (schema.type === 'array' ? listChange(schema) : schema).optional(),
  ) as ChangeShape<T>;
}

/** Omitted settings stay unchanged. Null, false and an empty list remove one. */
export function settingsAfter<V extends object>(before: V, change: { readonly [K in keyof NoInfer<V>]?: unknown }): Partial<V> {
  const given = Object.entries(change)
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => [
      name,
      Array.isArray(value) || isListEdit(value) ? listAfter(Reflect.get(before, name) as string[] | undefined, value) : value,
    ]);
  const isSet = (value: unknown): boolean => (Array.isArray(value) ? value.length > 0 : value !== null && value !== false);
  return Object.fromEntries(Object.entries({ ...before, ...Object.fromEntries(given) }).filter(([, value]) => isSet(value))) as Partial<V>;
}

/** The words of each value that has any, with the name of its flag. */
export function settingWords(settings: Settings, values: Readonly<Record<string, unknown>>): [name: string, words: string][] {
  return Object.entries(settings).flatMap(([name, { words, flag }]) => {
    const value = values[name] as never;
    const text = value === undefined ? undefined : typeof words === 'function' ? words(value) : words?.[value];
    return text === undefined ? [] : [[flag.replaceAll(/^--| .*/g, ''), text]];
  });
}
