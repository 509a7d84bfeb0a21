import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it, onTestFinished, vi } from 'vitest';

import { packPythonWheel } from '#gateway/join/python-wheel.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { pythonWith } from '../../../scripts/python.ts';

const PROGRAM = `
import base64, hashlib, importlib.metadata, json, sys
sys.path.insert(0, sys.argv[1])
import corpgrid._program.secrets
assert corpgrid._program.secrets.is_secret_file("id_rsa")
digest = lambda file: base64.urlsafe_b64encode(hashlib.sha256(file.read_binary()).digest()).decode().rstrip("=")
unverified = [file.name for file in importlib.metadata.files("corpgrid") if not file.hash or file.hash.value != digest(file)]
print(json.dumps({"module": corpgrid.__file__, "unverified": unverified, "requires": importlib.metadata.requires("corpgrid")}))`;

it('Python imports the client from the coordinator’s wheel, whose files match its RECORD', async () => {
  const { name, bytes } = await packPythonWheel();
  const wheel = path.join(await temporaryFolder('wheel'), name);
  writeFileSync(wheel, bytes);
  expect(JSON.parse(execFileSync(pythonWith('dev'), ['-I', '-c', PROGRAM, wheel], { encoding: 'utf8' }))).toEqual({
    module: path.join(wheel, 'corpgrid', '__init__.py'),
    unverified: ['RECORD'],
    requires: ['cloudpickle>=3.1.2,<=3.1.3', 'packaging>=22'],
  });
});

it('the wheel has the same bytes at any time and in any time zone', async () => {
  const { bytes } = await packPythonWheel();
  onTestFinished(() => void vi.useRealTimers().unstubAllEnvs());
  vi.stubEnv('TZ', 'Pacific/Auckland').setSystemTime(0);
  expect((await packPythonWheel()).bytes.equals(bytes)).toBe(true);
});
