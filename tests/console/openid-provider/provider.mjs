// An OpenID Connect provider on loopback that accepts any username.
// Usage: node provider.mjs NODE_MODULES PORT CLIENT SECRET REDIRECT_URI
import { createRequire } from "node:module";
import { pathToFileURL } from "node:url";

const [, , modules, port, client, secret, redirectUri] = process.argv;
const entry = createRequire(`${modules}/`).resolve("oidc-provider");
const { Provider } = await import(pathToFileURL(entry));
const provider = new Provider(`http://127.0.0.1:${port}`, {
  clients: [{ client_id: client, client_secret: secret, redirect_uris: [redirectUri] }],
  claims: { openid: ["sub", "groups"] },
  conformIdTokenClaims: false,
  findAccount: (_, id) => ({ accountId: id, claims: () => ({ sub: id, groups: ["sales"] }) }),
});
provider.listen(Number(port), "127.0.0.1", () => console.log("ready"));
