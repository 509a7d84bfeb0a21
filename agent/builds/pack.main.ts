/** The packer in a sandbox, where only its working directory is writable. */

process.env['TMPDIR'] = process.cwd();
await import('#runtime/environments/pack.main.ts');
