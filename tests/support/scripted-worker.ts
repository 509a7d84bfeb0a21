/**
 * The command of a persistent worker that evaluates each shard's input as Perl and replies with the value. `$header` is the request's
 * header, `mark(N)` and `message(HEADER, BODY)` send messages, and `$served` counts the shards.
 *
 * @param startUp runs before `ready`
 */
export function scriptedWorker(startUp = ''): string[] {
  const script = `
    open $requests, '<&=', 3 or die; open $replies, '>&=', 4 or die; $| = 1;
    select((select($replies), $| = 1)[0]);
    sub message { print $replies pack('VV', length $_[0], length $_[1]), $_[0], $_[1] }
    sub mark { message(qq({"type":"mark","item":$_[0]}), '') }
    ${startUp};
    message('{"type":"ready"}', '');
    SHARD: while (read $requests, $sizes, 8) {
      ($header_size, $body_size) = unpack 'VV', $sizes;
      read $requests, $header, $header_size; read $requests, $body, $body_size;
      $served++;
      message('{"type":"result"}', scalar eval $body);
    }`;
  return ['perl', '-e', script];
}
