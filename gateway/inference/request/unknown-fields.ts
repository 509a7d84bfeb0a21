import { z } from 'zod';

import { isRecord } from '#contract/json-value.ts';

/** Removes from a JSON value the fields that a schema's strict objects do not have, so that they are ignored instead of refused. */

type Path = readonly (string | number)[];
/** Receives each removed field. `path` is valid only during the call. */
export type OnUnknown = (path: Path, value: unknown) => void;
type Filter = (value: unknown, path: (string | number)[], onUnknown: OnUnknown) => unknown;
type Schema = z.core.$ZodType;

/** The returned function leaves its argument unchanged and copies only the parts that lose a field. It validates nothing. */
export function unknownFieldFilter(schema: Schema): (value: unknown, onUnknown: OnUnknown) => unknown {
  const filter = filterOf(schema);
  return (value, onUnknown) => (filter === null ? value : filter(value, [], onUnknown));
}

/** Null for a schema that contains no strict object. */
function filterOf(schema: Schema): Filter | null {
  if (schema instanceof z.ZodOptional || schema instanceof z.ZodNullable) return filterOf(schema.unwrap());
  if (schema instanceof z.ZodPipe) return filterOf(schema.in);
  if (schema instanceof z.ZodArray) return arrayFilter(schema.element);
  if (schema instanceof z.ZodUnion) return unionFilter(schema);
  return schema instanceof z.ZodObject && schema.def.catchall instanceof z.ZodNever ? objectFilter(schema.shape) : null;
}

function objectFilter(shape: Readonly<Record<string, Schema>>): Filter {
  const fields = new Map(Object.entries(shape).map(([name, field]) => [name, filterOf(field)]));
  return (value, path, onUnknown) => {
    if (!isRecord(value)) return value;
    const kept: [string, unknown][] = [];
    let isChanged = false;
    for (const name of Object.keys(value)) {
      const filter = fields.get(name);
      const member = value[name];
      path.push(name);
      if (filter === undefined) onUnknown(path, member);
      else kept.push([name, filter === null ? member : filter(member, path, onUnknown)]);
      path.pop();
      isChanged ||= filter === undefined || kept.at(-1)?.[1] !== member;
    }
    return isChanged ? Object.fromEntries(kept) : value;
  };
}

function arrayFilter(element: Schema): Filter | null {
  const filter = filterOf(element);
  if (filter === null) return null;
  return (value, path, onUnknown) => {
    if (!Array.isArray(value)) return value;
    const items = value.map((item: unknown, index) => {
      path.push(index);
      const filtered = filter(item, path, onUnknown);
      path.pop();
      return filtered;
    });
    return items.some((item, index) => item !== value[index]) ? items : value;
  };
}

function unionFilter(union: z.ZodUnion): Filter | null {
  const options = optionsOf(union).map(({ option, tag }) => ({ isFor: selectorOf(option, tag), filter: filterOf(option) }));
  if (options.every(({ filter }) => filter === null)) return null;
  return (value, path, onUnknown) => options.find(({ isFor }) => isFor(value))?.filter?.(value, path, onUnknown) ?? value;
}

/** The options of a union and of the unions in it, each with the field that tells its objects apart. */
function optionsOf(union: z.ZodUnion): { option: Schema; tag: string }[] {
  const tag = union instanceof z.ZodDiscriminatedUnion ? union.def.discriminator : 'type';
  return union.options.flatMap((option) => (option instanceof z.ZodUnion ? optionsOf(option) : [{ option, tag }]));
}

function selectorOf(option: Schema, tag: string): (value: unknown) => boolean {
  if (option instanceof z.ZodPipe) return selectorOf(option.in, tag);
  if (option instanceof z.ZodArray) return Array.isArray;
  if (!(option instanceof z.ZodObject)) return () => false;
  const tags: ReadonlySet<unknown> | undefined = (option.shape as Record<string, Schema | undefined>)[tag]?._zod.values;
  return (value) => isRecord(value) && (tags?.has(value[tag]) ?? true);
}
