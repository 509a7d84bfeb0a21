import { GridError, messageOf } from '#runtime/errors.ts';

import { convertModel, inspectModel } from './conversion.ts';
import type { ConversionReport, ConversionRequest } from './converter.ts';
import { convertOnnx, inspectOnnx } from './onnx-conversion.ts';

/** The process of one conversion. `converter.ts` starts it. */

// Under root, the sandbox runs as another user, who must read what is installed.
process.umask(0o022);
process.on('disconnect', () => process.exit());

const { method, ...conversion } = JSON.parse(process.argv[2] ?? '') as ConversionRequest;
const send = (report: ConversionReport): Promise<unknown> => new Promise((resolve) => process.send?.(report, resolve));
const methods =
  conversion.engine === 'onnx' ? { inspect: inspectOnnx, convert: convertOnnx } : { inspect: inspectModel, convert: convertModel };

await send(
  await methods[method](conversion, (step) => void send({ step })).then(
    (result) => ({ result }),
    (error: unknown) => {
      if (error instanceof GridError) return { code: error.code, message: error.message, path: error.path, fix: error.fix };
      return { code: 'MODEL_FAILED', message: `the conversion failed: ${messageOf(error)}` };
    },
  ),
);
process.exit();
