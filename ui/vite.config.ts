import { svelte } from '@sveltejs/vite-plugin-svelte';
import { defineConfig } from 'vite';

/** The modules of the job packer that need Node, and their replacements. */
const BROWSER_MODULES = [
  ...['installed-programs', 'job-view', 'file-platform', 'scan-cache', 'spool', 'tar-bundle', 'user-setup'].map((name) => ({
    find: new RegExp(`^.*/${name}\\.ts$`),
    replacement: `${import.meta.dirname}/src/platform/browser-${name}.ts`,
  })),
  { find: /^csv-parse(\/sync)?$/, replacement: 'csv-parse/browser/esm$1' },
];

export default defineConfig({
  root: import.meta.dirname,
  plugins: [svelte({ configFile: false })],
  resolve: { alias: BROWSER_MODULES },
  worker: { format: 'es' },
  // Fonts are not inlined, because the content security policy forbids data: URLs.
  build: {
    outDir: 'dist',
    emptyOutDir: true,
    target: 'es2023',
    assetsInlineLimit: 0,
    // On a slow machine, this warning would appear among the instructions of the first start.
    rolldownOptions: { checks: { pluginTimings: false } },
  },
  server: {
    proxy: {
      '/api': 'http://127.0.0.1:7070',
      '/uploads': 'http://127.0.0.1:7070',
      '/socket.io': { target: 'http://127.0.0.1:7070', ws: true },
    },
  },
});
