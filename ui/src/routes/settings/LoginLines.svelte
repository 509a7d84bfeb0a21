<script lang="ts">
  import type { Snippet } from 'svelte';

  import { type CliSource, loginLines } from '#contract/agent/join-line.ts';

  import Command from '../../parts/Command.svelte';
  import { exportLine, isLoopback, originOf } from '../../parts/grid-address.ts';
  import Notice from '../../parts/Notice.svelte';
  import Tabs from '../../parts/Tabs.svelte';
  import TextField from '../../parts/TextField.svelte';

  /** The lines that install the CLI and log in. Without a login `code`, they sign in through the identity provider. `children` come before them. */
  const { source, key, code, children }: { source: CliSource; key: string; code: string | undefined; children?: Snippet<[url: string]> } = $props();
  const sso = $derived(code === undefined);
  const secret = $derived(code ?? source.downloadToken);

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
  const lines = $derived(url === null ? null : { ...loginLines({ ...source, url, code: secret, sso }), variables: exportLine(url, key, source.pin) });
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
      <Command text={lines[shell]} secret={shell === 'variables' ? key : secret} />
    </Tabs>
  {/if}
</div>
