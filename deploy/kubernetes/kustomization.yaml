# kubectl apply -k deploy/kubernetes
#
# To be filled in: the image, config.json (bucket, region, host name, Redis), and how nodes reach S3 and DynamoDB: a role of the service account
# `zot-node`, or a Secret `zot-aws` with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
#
# With PostgreSQL in place of DynamoDB and Redis, replace `config.json` below by `config.json=config.postgresql.json`.
#
# Create these files in this directory. kubectl refuses to start a cluster without them:
#   openssl rand -hex 32 >claim.key                              the cluster secret
#   printf 'alice:%s\n' "$(openssl passwd -6)" >htpasswd         the users; asks for the password of the first one
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: zot
resources:
  - namespace.yaml
  - gateway.yaml
  - node.yaml
  - service.yaml
  - network-policy.yaml
  # Or ingress.yaml, if your cluster has an ingress controller and no Gateway API.
  - http-route.yaml
images:
  - name: localhost/zot
    newName: localhost/zot
    newTag: latest
# A secret, because the URL of Redis and two of the files are. Its name has a hash of the content: a change rolls out by itself.
secretGenerator:
  - name: zot-config
    files: [config.json, claim.key, htpasswd]
labels:
  - pairs:
      app.kubernetes.io/part-of: zot
    includeSelectors: false
    includeTemplates: true
