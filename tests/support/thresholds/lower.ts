import { registerHooks } from 'node:module';

import { COMPARED, definitionOf } from './table.ts';

/** With `--import`, replaces the thresholds by their lowered values while the modules load. The product has no setting for them. */
registerHooks({
  load(url, context, next) {
    const loaded = next(url, context);
    for (const [file, constant, , , lowered] of COMPARED) {
      if (lowered !== undefined && url.endsWith(`/${file}`))
        loaded.source = Buffer.from(loaded.source as string)
          .toString()
          .replace(definitionOf(constant), String(lowered));
    }
    return loaded;
  },
});
