import type { ArgumentReader } from './literal-reader.ts';
import { typed, type TypesOf } from './parameter-reader.ts';

interface Element {
  readonly name: string;
  text: string;
  readonly children: Element[];
}

/** Reads arguments that are nested XML elements. It reports each argument when its element has ended. */
export function elementReader(prefix: string, typesOf: TypesOf): ArgumentReader {
  const open: Element[] = [];
  let buffered = '';
  let count = 0;

  function jsonOf({ text, children }: Element, path: readonly string[]): string {
    const types = typesOf(...path);
    const isEmptyContainer = text === '' && !types.has('string');
    if (children.length === 0 && !isEmptyContainer) return typed(text, types);
    if (types.has('array') && children.every(({ name }) => name === 'item'))
      return `[${children.map((child, index) => jsonOf(child, [...path, String(index)])).join(', ')}]`;
    return `{${children.map((child) => memberOf(child, path)).join(', ')}}`;
  }

  function memberOf(element: Element, path: readonly string[]): string {
    return `${JSON.stringify(element.name)}: ${jsonOf(element, [...path, element.name])}`;
  }

  return {
    push(text) {
      buffered += text;
      for (let json = ''; ;) {
        const start = buffered.indexOf(prefix);
        const end = start < 0 ? -1 : buffered.indexOf('>', start + prefix.length);
        if (end < 0) return { json };
        const name = buffered.slice(start + prefix.length + 1, end);
        // A key may begin with a slash too. No element opens after text.
        if (name === `/${open.at(-1)?.name ?? 'invoke'}` || start > 0) {
          const element = open.pop();
          if (element === undefined) return { json: json + (count === 0 ? '{}' : '}'), rest: buffered };
          element.text = buffered.slice(0, start);
          open.at(-1)?.children.push(element);
          if (open.length === 0) json += (count++ === 0 ? '{' : ', ') + memberOf(element, []);
        } else open.push({ name, text: '', children: [] });
        buffered = buffered.slice(end + 1);
      }
    },
  };
}
