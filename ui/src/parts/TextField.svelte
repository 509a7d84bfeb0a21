<script lang="ts">
  import type { HTMLInputAttributes } from 'svelte/elements';

  import Field from './Field.svelte';

  /** With `rows` it is a text area. With `data-secret`, no draft has its value. */
  type Props = Pick<HTMLInputAttributes, 'name' | 'placeholder' | 'required' | 'maxlength' | 'list' | 'disabled'> & { label: string; hint?: string; value: string; rows?: number; 'data-secret'?: true };
  let { label, hint, value = $bindable(), rows, ...rest }: Props = $props();
</script>

<Field {label} {hint}>
  {#snippet children(control)}
    {#if rows === undefined}
      <input type="text" autocomplete="off" spellcheck="false" {...control} {...rest} bind:value />
    {:else}
      <textarea {rows} spellcheck="false" {...control} {...rest} bind:value></textarea>
    {/if}
  {/snippet}
</Field>
