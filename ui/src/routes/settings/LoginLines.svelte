<script lang="ts">
  import type { Snippet } from 'svelte';

  import { type CliSource, loginLines } from '#contract/agent/join-line.ts';

  import Command from '../../parts/Command.svelte';
  import { exportLine, isLoopback, originOf } from '../../parts/grid-address.ts';
  import Notice from '../../parts/Notice.svelte';
  import Tabs from '../../parts/Tabs.svelte';
  import TextField from '../../parts/TextField.svelte';

  /** The lines that install the CLI and log in. With `sso`, they contain a download token instead of the key. `children` come before them. */
  const { source, key, sso = false, children }: { source: CliSource; key: string; sso?: boolean; children?: Snippet<[url: string]> } = $props();

  const TABS = [
    { value: 'sh', text: 'Linux and macOS' },
    { value: 'powershell', text: 'Windows' },
    { value: 'installed', text: 'CLI is installed' },
    { value: 'variables', text: 'Variables' },
  ] as const;
  let shell = $state<(typeof TABS)[number]['value']>('sh');
  let address = $state(location.origin);

  const url = $derived.by(() => {
    try {
      return originOf(address);
    } catch {
      return null;
    }
  });
  const lines = $derived(url === null ? null : { ...loginLines({ ...source, url, key, sso }), variables: exportLine(url, key, source.pin) });
</script>

<div class="stack">
  {#if isLoopback(location.origin)}
    <TextField label="Address of the grid" name="url" hint="Only this machine can reach {location.host}. For another, enter the grid’s network address." bind:value={address} />
  {/if}
  {#if url === null || lines === null}
    <Notice tone="warn"><p>Enter an address such as https://grid.example.com:7070.</p></Notice>
  {:else}
    {@render children?.(url)}
    <Tabs label="Where the line runs" tabs={sso ? TABS.slice(0, -1) : TABS} selected={shell} onselect={(value) => (shell = value)}>
      <Command text={lines[shell]} secret={sso ? source.downloadToken : key} />
    </Tabs>
  {/if}
  {#if url?.startsWith('http:') && !isLoopback(url)}
    <Notice tone="warn"><p>This grid has no TLS, so others on the network can read the key. Start it with <code>--tls auto</code>.</p></Notice>
  {/if}
</div>
