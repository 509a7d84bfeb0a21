import { registerHooks } from 'node:module';

import { definitionOf } from './table.ts';

/** Gives constants other values while their modules load, because the product has no setting for them. */
export function replaceConstants(rows: readonly (readonly [file: string, constant: string, value: number])[]): void {
  registerHooks({
    load(url, context, next) {
      const loaded = next(url, context);
      for (const [file, constant, value] of rows) {
        if (!url.endsWith(`/${file}`)) continue;
        const source = Buffer.from(loaded.source as string).toString();
        if (!definitionOf(constant).test(source)) throw new Error(`${file} does not define ${constant}: update the table in tests/support`);
        loaded.source = source.replace(definitionOf(constant), String(value));
      }
      return loaded;
    },
  });
}
